/** Delivers messages in order and in chunks: one message may have thousands of subscribers and patterns to match. */
import type { RedisContext } from "../../execution/session.ts";
import type { PatternMatcher } from "./pattern-matcher.ts";
import type { Publication } from "./topics.ts";

/** A step serves one subscriber or matches one pattern. */
const stepsPerChunkMax = 64;
/** In the unit of {@link PatternMatcher.work}: less than a millisecond. */
const matchingPerChunkMax = 256 * 1024;
export const queuedBytesMax: number = 32 * 1024 * 1024;
const deliveryOverheadBytes = 300;

/** Runs outside the generator that produced it, because it may cause further deliveries. */
export type Action = (() => void) | undefined;

interface Delivery {
  /** The returned action runs once the delivery has left the queue. */
  readonly steps: Iterator<Action, Action>;
  readonly sizeBytes: number;
}

export function queuedSizeBytes({ channel, message }: Publication): number {
  return deliveryOverheadBytes + channel.length + message.length;
}

export class DeliveryQueue {
  readonly #context: Pick<RedisContext, "log" | "scheduler">;
  readonly #matcher: PatternMatcher;
  readonly #deliveries: Delivery[] = [];
  #queuedBytes = 0;

  constructor(context: Pick<RedisContext, "log" | "scheduler">, matcher: PatternMatcher) {
    this.#context = context;
    this.#matcher = matcher;
  }

  get length(): number {
    return this.#deliveries.length;
  }

  /** Runs the steps after those of earlier messages, now or in later ticks. */
  add(publication: Publication, steps: Iterator<Action, Action>): void {
    const sizeBytes = queuedSizeBytes(publication);
    this.#deliveries.push({ steps, sizeBytes });
    this.#queuedBytes += sizeBytes;
    if (this.#deliveries.length === 1) this.#schedule();
    // More is published than the scheduler's share of a tick can deliver.
    while (this.#queuedBytes > queuedBytesMax) this.#runChunk();
  }

  /** Completes all deliveries in this tick. */
  finish(): void {
    while (this.#deliveries.length > 0) this.#runChunk();
  }

  #schedule(): void {
    const { scheduler, log } = this.#context;
    const proceed = (): void => {
      if (this.#deliveries.length > 0) this.#schedule();
    };
    scheduler.run(
      this,
      () => {
        this.#runChunk();
        proceed();
      },
      (err) => {
        log.error(
          { event: "defect-survived", where: "redis", err },
          "internal error while delivering a message",
        );
        this.#removeFirst();
        proceed();
      },
    );
  }

  #runChunk(): void {
    const delivery = this.#deliveries[0];
    if (delivery === undefined) return;
    this.#matcher.work = 0;
    for (let i = 0; i < stepsPerChunkMax && this.#matcher.work < matchingPerChunkMax; i++) {
      const { done, value: action } = delivery.steps.next();
      if (done === true) this.#removeFirst();
      action?.();
      if (this.#deliveries[0] !== delivery) return;
    }
  }

  #removeFirst(): void {
    this.#queuedBytes -= this.#deliveries.shift()?.sizeBytes ?? 0;
  }
}

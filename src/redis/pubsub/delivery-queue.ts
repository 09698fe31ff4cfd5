/** Delivers messages in order and in chunks: one message may have thousands of subscribers and patterns to match. */
import { Queue } from "../../base/queue.ts";
import type { RedisContext } from "../execution/session.ts";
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
  readonly #context: Pick<RedisContext, "log" | "runtime" | "scheduler">;
  readonly #matcher: PatternMatcher;
  readonly #deliveries = new Queue<Delivery>();
  #queuedBytes = 0;
  #isScheduled = false;

  constructor(context: Pick<RedisContext, "log" | "runtime" | "scheduler">, matcher: PatternMatcher) {
    this.#context = context;
    this.#matcher = matcher;
  }

  /** Runs the steps after those of earlier messages, now or in later ticks. */
  add(publication: Publication, steps: Iterator<Action, Action>): void {
    const sizeBytes = queuedSizeBytes(publication);
    this.#deliveries.push({ steps, sizeBytes });
    this.#queuedBytes += sizeBytes;
    if (!this.#isScheduled) this.#schedule();
    // More is published than the scheduler's share of a tick can deliver.
    while (this.#queuedBytes > queuedBytesMax) this.#runChunk();
  }

  /** Calls `then` after the messages so far. */
  whenDelivered(then: () => void): void {
    if (this.#deliveries.length === 0) then();
    else this.#deliveries.push({ steps: { next: () => ({ done: true, value: then }) }, sizeBytes: 0 });
  }

  /** Delivers in this tick, at most until that time on the monotonic clock. Returns whether it has finished in time. */
  finish(deadlineMs: number = Number.POSITIVE_INFINITY): boolean {
    while (this.#context.runtime.monotonicMs() < deadlineMs) {
      if (this.#deliveries.length === 0) return true;
      this.#runChunk();
    }
    return false;
  }

  #schedule(): void {
    const { scheduler, log } = this.#context;
    this.#isScheduled = true;
    const proceed = (): void => {
      this.#isScheduled = false;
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
    const delivery = this.#deliveries.at(0);
    if (delivery === undefined) return;
    this.#matcher.work = 0;
    for (let i = 0; i < stepsPerChunkMax && this.#matcher.work < matchingPerChunkMax; i++) {
      const { done, value: action } = delivery.steps.next();
      if (done === true) this.#removeFirst();
      action?.();
      if (this.#deliveries.at(0) !== delivery) return;
    }
  }

  #removeFirst(): void {
    this.#queuedBytes -= this.#deliveries.shift()?.sizeBytes ?? 0;
  }
}

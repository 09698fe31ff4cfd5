/**
 * Delays a batch of handovers while hooks are running on either node. Hooks run one at a time, so the batch's requests
 * would otherwise wait for all earlier batches. Nothing is reserved, so two nodes can hand over to each other.
 */
import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import type { Handler } from "../rpc/handlers.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import type { Hooks } from "./hooks.ts";

/** Its payload is the sender's epoch. It returns once the receiver serves all partitions that it has in that map. */
const method = "ring.await-hooks";
/** Limits the wait for one batch. For a leaving node it limits all waits together, because its supervisor may soon kill it. */
const waitMsMax = 5_000;
const pollMs = 10;

interface PacedRing {
  readonly map: PartitionMap;
  readonly state: string;
  handle(method: string, handler: Handler<number>): void;
  call(node: string, method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
}

export class HandoverPacing {
  readonly #ring: PacedRing;
  readonly #runtime: Runtime;
  readonly #hooks: Hooks;
  #leavingUntilMs: number | undefined;

  constructor(ring: PacedRing, runtime: Runtime, hooks: Hooks, held: HeldPartitions) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#hooks = hooks;
    ring.handle(method, async (epoch) => {
      const untilMs = runtime.monotonicMs() + waitMsMax;
      const isBusy = (): boolean => ring.map.epoch < epoch || held.loading > 0 || !hooks.isIdle;
      while (isBusy() && runtime.monotonicMs() < untilMs) await sleep(runtime, pollMs);
    });
  }

  /** Undefined if there is nothing to wait for. A node without hooks assumes that the receiver has none either. */
  wait(to: Member): Promise<void> | undefined {
    const [ring, hooks] = [this.#ring, this.#hooks];
    if (hooks.onOwn.length + hooks.onRelease.length === 0) return undefined;
    const nowMs = this.#runtime.monotonicMs();
    if (ring.state !== "open") this.#leavingUntilMs ??= nowMs + waitMsMax;
    const waitMs = (this.#leavingUntilMs ?? nowMs + waitMsMax) - nowMs;
    if (waitMs <= 0) return undefined;
    const asked = ring.call(to.id, method, ring.map.epoch, waitMs);
    return settledWithin(
      this.#runtime,
      asked.then(() => hooks.idle()),
      waitMs,
    );
  }
}

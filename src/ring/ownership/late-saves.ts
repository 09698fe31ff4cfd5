/**
 * Lets a node that was declared dead, but still reaches its peers, save its state before their `onOwn` fences it out. It
 * repeats a failed `onRelease`, and meanwhile asks them to postpone their takeover. A node that has died or hangs asks
 * nothing, so its failover takes no longer.
 */
import { type Runtime, sleep } from "../../base/runtime.ts";
import { livingMembers, type PartitionMap } from "../partition-map/partition-map.ts";
import type { Handler } from "../rpc/handlers.ts";

const method = "ring.postpone-takeover";
/** How long one request postpones a takeover. */
const postponeMs = 600;
const repeatMs = 200;

interface SavingRing {
  readonly config: { readonly requestDeadlineMs: number };
  readonly map: PartitionMap;
  readonly state: string;
  handle(method: string, handler: Handler): void;
  call(node: string, method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
}

export class LateSaves {
  readonly #ring: SavingRing;
  readonly #runtime: Runtime;
  #postponedUntilMs = 0;

  constructor(ring: SavingRing, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    ring.handle(method, () => {
      this.#postponedUntilMs = runtime.monotonicMs() + postponeMs;
    });
  }

  /** How much longer this node's takeovers are postponed. */
  get leftMs(): number {
    return this.#postponedUntilMs - this.#runtime.monotonicMs();
  }

  /** Repeats `attempt` until it returns true, for as long as the calls to the partitions can wait. */
  async run(attempt: () => Promise<boolean>): Promise<void> {
    const [ring, runtime] = [this.#ring, this.#runtime];
    let untilMs = runtime.monotonicMs() + ring.config.requestDeadlineMs;
    const isSaving = (): boolean => ring.state !== "closed" && runtime.monotonicMs() < untilMs;
    const postpone = async (): Promise<void> => {
      for (; isSaving(); await sleep(runtime, repeatMs))
        for (const { id } of livingMembers(ring.map))
          ring.call(id, method, undefined, postponeMs).catch(() => {});
    };
    void postpone();
    while (!(await attempt()) && isSaving()) await sleep(runtime, 2 * repeatMs);
    untilMs = 0;
  }
}

/**
 * Checks the `onOwn` and `onRelease` hooks: an application holds a partition only while its node owns it, and
 * no two hold the same one at once.
 */

import { sleep } from "../../../src/base/runtime.ts";
import type { PartitionsHook } from "../../../src/ring/ownership/hook-types.ts";
import type { ClusterNode } from "../cluster.ts";
import type { SimNode } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

/** Most hooks return immediately, some wait briefly and a few wait a long time. */
const waitChance = 0.3;
const longChance = 0.02;
const waitMsMax = 30;
const longMsMax = 1_500;
const throwChance = 0.02;

type State = "owning" | "owned" | "releasing";

export class Hooks {
  readonly #random: Random;
  readonly #violation: (kind: string, what: string) => void;
  /**
   * By process and partition, from the start of `onOwn` to the end of `onRelease`. Processes without hooks
   * have no entry.
   */
  readonly #states = new WeakMap<SimNode, Map<number, State>>();

  constructor(random: Random, violation: (kind: string, what: string) => void) {
    this.#random = random;
    this.#violation = violation;
  }

  /** Hooks for the node's process. `state-hooks.ts` checks those that are retried. */
  of({ id, process }: ClusterNode): {
    onOwn: PartitionsHook;
    onRelease: PartitionsHook;
    whenHookFails: "continue";
  } {
    const states = new Map<number, State>();
    this.#states.set(process, states);
    const hook =
      (name: string, before: State | undefined, during: State, after: State | undefined): PartitionsHook =>
      async (partitions) => {
        for (const partition of partitions) {
          const state = states.get(partition);
          if (state !== before) {
            this.#violation(
              "hooks",
              `${name} of ${id} for partition ${partition}, which is ${state ?? "not owned"}`,
            );
          }
          states.set(partition, during);
        }
        await this.#wait(process);
        for (const partition of partitions) {
          if (after === undefined) states.delete(partition);
          else states.set(partition, after);
        }
        if (this.#random.chance(throwChance)) throw new Error("a hook may throw");
      };
    return {
      whenHookFails: "continue",
      onOwn: hook("onOwn", undefined, "owning", "owned"),
      onRelease: hook("onRelease", "owned", "releasing", undefined),
    };
  }

  /** Whether the application of that process may be using the partition. */
  has({ process }: ClusterNode, partition: number): boolean {
    return this.#states.get(process)?.has(partition) === true;
  }

  /** Whether `onOwn` has finished for the partition. Always true for a process without hooks. */
  isReady({ process }: ClusterNode, partition: number): boolean {
    const states = this.#states.get(process);
    return states === undefined || states.get(partition) === "owned";
  }

  async #wait({ runtime }: SimNode): Promise<void> {
    const random = this.#random;
    if (random.chance(longChance)) await sleep(runtime, random.between(waitMsMax, longMsMax));
    else if (random.chance(waitChance)) await sleep(runtime, random.between(0, waitMsMax));
  }
}

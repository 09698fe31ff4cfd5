/**
 * The restart grace period: a stopped node with a disk is expected back for a while, and isn't replaced
 * meanwhile.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Membership } from "../membership/membership.ts";
import { aboutOf, type PartitionMap } from "../partition-map/partition-map.ts";

export interface RestartGraceOptions {
  readonly runtime: Runtime;
  readonly membership: Pick<Membership, "isGone">;
  /** The length of the grace period. */
  readonly recoveryWaitMs: number;
  /** Called when a node's grace period ends. */
  over(): void;
}

export class RestartGrace {
  readonly #options: RestartGraceOptions;
  /** By incarnation, when it was first seen to be away, on the monotonic clock. */
  readonly #sinceMs = new Map<string, number>();

  constructor(options: RestartGraceOptions) {
    this.#options = options;
  }

  /** The incarnations in the map that are still within their grace period. */
  expected({ members }: PartitionMap): Set<string> {
    const { membership, over, recoveryWaitMs, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    const expected = new Set<string>();
    const away = members.filter((member) => member.dead !== "" || membership.isGone(member));
    for (const incarnation of this.#sinceMs.keys()) {
      if (!away.some((member) => member.incarnation === incarnation)) this.#sinceMs.delete(incarnation);
    }
    for (const member of away) {
      const { incarnation } = member;
      if (aboutOf(member).returns !== true) continue;
      const sinceMs = this.#sinceMs.get(incarnation) ?? nowMs;
      if (!this.#sinceMs.has(incarnation)) runtime.after(recoveryWaitMs, over);
      this.#sinceMs.set(incarnation, sinceMs);
      if (nowMs - sinceMs < recoveryWaitMs) expected.add(incarnation);
    }
    return expected;
  }
}

/** How long a new owner must wait until the previous owner has certainly stopped serving. */
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import { clockDriftMax } from "../membership/clocks.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import type { Assignment } from "../partition-map/partition-map.ts";
import type { CrashDetector } from "./crash-detector.ts";
import type { PeerHeartbeats } from "./peer-heartbeats.ts";

/** Few maps require a wait. */
const mapsKept = 64;

export interface TakeoverDelayOptions {
  readonly runtime: Runtime;
  readonly mapStore: MapStore;
  readonly heartbeats: PeerHeartbeats;
  readonly membership: Membership;
  /** Whether peer leases granted before a restart may still matter, because this node resumes partitions from disk. */
  readonly mayHaveGranted: boolean;
  readonly crashDetector: Pick<CrashDetector, "isDead">;
}

/** Whether a partition of this node waits for the peer lease that was granted to this dead member. */
export function awaitsPeerLease(
  services: Pick<TakeoverDelayOptions, "heartbeats" | "mapStore" | "membership" | "runtime">,
  incarnation: string,
): boolean {
  const { heartbeats, mapStore, membership, runtime } = services;
  if (heartbeats.grantedUntilMs(incarnation) <= runtime.monotonicMs()) return false;
  return mapStore.map.assignments.some(
    (assignment) =>
      assignment.owner === membership.self.id && assignment.wait && assignment.came === "promotion",
  );
}

export class TakeoverDelay {
  readonly #options: TakeoverDelayOptions;
  readonly #startedAtMs: number;
  /** When this node started waiting, by the epoch of the map that requires the wait. */
  readonly #sinceMs = new RecentMap<number, number>(mapsKept);

  constructor(options: TakeoverDelayOptions) {
    this.#options = options;
    this.#startedAtMs = options.runtime.monotonicMs();
  }

  /** The remaining wait for the assignment's owner, or 0. Call it again after that time. */
  leftMs(assignment: Assignment): number {
    if (!assignment.wait) return 0;
    const { crashDetector, heartbeats, mayHaveGranted, runtime, mapStore } = this.#options;
    const nowMs = runtime.monotonicMs();
    if (assignment.came !== "promotion") {
      const sinceMs = this.#sinceMs.get(assignment.ownershipEpoch) ?? nowMs;
      this.#sinceMs.set(assignment.ownershipEpoch, sinceMs);
      return Math.max(0, sinceMs + this.#leaseExpiryMs - nowMs);
    }
    const living = new Set(mapStore.map.members.filter(({ dead }) => dead === "").map((m) => m.incarnation));
    const grantedMs = heartbeats.latestPeerLeaseMs(
      (incarnation) => living.has(incarnation) || crashDetector.isDead({ incarnation }),
    );
    const grantedBeforeMs = mayHaveGranted ? this.#startedAtMs + this.#leaseExpiryMs : 0;
    return Math.max(0, Math.max(grantedMs, grantedBeforeMs) - nowMs);
  }

  /** After this long without a renewal, every store lease and peer lease has expired. */
  get #leaseExpiryMs(): number {
    return this.#options.membership.longestLeaseMs * (1 + clockDriftMax);
  }
}

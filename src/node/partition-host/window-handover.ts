/**
 * Keeps removal windows open when a partition changes its owner, and tells the cluster of its first nested load. See
 * `engine/keyspace/removal-windows.ts`.
 */
import type { Runtime } from "../../base/runtime.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { RemovalWindows, windowGraceMs } from "../../engine/keyspace/removal-windows.ts";
import { memberOf } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";

/** As long as a partition may stay sealed. */
const sendMsMax = 1_000;

type SentWindow = Parameters<RemovalWindows["open"]>;

/** Whether the cluster has yet to record its first nested load in the partition map. */
export function awaitsNestedLoad({ map }: Ring): boolean {
  return map.overrides?.nestedLoads === undefined;
}

/**
 * Whether this node's removals only extend the shared window, which saves the messages that close a window. Either kind of
 * window protects nested loads, so an outdated answer is safe.
 */
export function sharesWindow(ring: Ring): boolean {
  return awaitsNestedLoad(ring) && ring.map.members.some(({ id }) => id !== ring.nodeId);
}

export class WindowHandover {
  readonly windows: RemovalWindows;
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  #isAnnouncing = false;

  constructor(ring: Ring, runtime: Runtime) {
    this.windows = new RemovalWindows(runtime, () => this.#announceNestedLoads());
    this.#ring = ring;
    this.#runtime = runtime;
    ring.relay.handle(PeerKind.removalWindows, (request) => {
      for (const [id, lifeMs, selectors] of JSON.parse(request.payload.toString()) as SentWindow[])
        this.windows.open(id, lifeMs, selectors);
      request.reply(noBytes);
    });
  }

  /** Opens the windows at the next owner of a sealed partition. Undefined if there are none. */
  send(partition: number): Promise<unknown> | undefined {
    const { map, relay } = this.#ring;
    const nowMs = this.#runtime.monotonicMs();
    const sent = this.windows.current
      .filter(({ id }) => id >= 0 || id === takeoverIdOf(partition))
      .map(({ id, untilMs, selectors }): SentWindow => [id, untilMs - nowMs, [...selectors]]);
    const next = memberOf(map, map.assignments[partition]!.incoming);
    if (sent.length === 0 || next === undefined) return undefined;
    const payload = Buffer.from(JSON.stringify(sent));
    return new Promise((reply, failed) =>
      relay.call(next, PeerKind.removalWindows, payload, sendMsMax, { reply, failed }),
    );
  }

  /**
   * Without a handover, the previous owner's windows are unknown. The partition gets a window of its own, until their
   * removals have ended or been renewed here.
   */
  activated({ partition, ownershipEpoch, data }: OwnedPartition): void {
    const { config, map } = this.#ring;
    const { came } = map.assignments[partition]!;
    if (came === "handover") return;
    // If the whole cluster is starting, no outdated entry is left, or no caller of an earlier removal.
    const isStart = came === "empty" || (data.isRetained === true && this.#ring.clients.length === 0);
    if (isStart && map.assignments.every((other) => other.ownershipEpoch >= ownershipEpoch)) return;
    this.windows.open(takeoverIdOf(partition), config.requestDeadlineMs + windowGraceMs, [partition]);
  }

  /** Makes removals use windows of their own, so that the shared one can expire. Until then, nested loads merely aren't stored. */
  #announceNestedLoads(): void {
    if (this.#isAnnouncing || !awaitsNestedLoad(this.#ring)) return;
    this.#isAnnouncing = true;
    const ended = (): void => {
      this.#isAnnouncing = false;
    };
    this.#ring
      .publishOverrides((current) => (current.nestedLoads === 1 ? undefined : { ...current, nestedLoads: 1 }))
      .then(ended, ended);
  }
}

/** The IDs of removals are positive. */
function takeoverIdOf(partition: number): number {
  return -1 - partition;
}

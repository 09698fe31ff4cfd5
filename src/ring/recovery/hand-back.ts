/**
 * A member without a disk may outlive those that have one, as a job outlives the web workers. When it stops last, the
 * disks are no longer in the assignments, and may have entries that were deleted since. The member therefore *hands
 * back* each partition to the disk that last held it, with a summary by which that disk's node finds its outdated
 * entries.
 */
import { counted } from "../../base/counted.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { hasDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import {
  type Assignment,
  holdersOf,
  holds,
  includes,
  lostPartitions,
  type Member,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import type { LocalData } from "./local-data.ts";

/** The size budget for all partitions' summaries together, because the map must fit in one message of the store. */
const summariesBytes = 128 * 1024;
/** With more partitions than this, even the smallest summaries wouldn't fit in one message of the store. */
const partitionsMax = 4_096;

export interface HandBackOptions {
  readonly log: Log;
  readonly mapStore: MapStore;
  readonly localData: Pick<LocalData, "summarize">;
  readonly peers: { readonly self: PeerIdentity };
}

/** The summaries by partition. Each is valid only for the term in which it was made. */
type Summaries = Map<number, { readonly term: number; readonly summary: string | undefined }>;

export class HandBack {
  readonly #options: HandBackOptions;
  /** By partition, the last known member entry of its most recent holder with a disk. */
  readonly #lastDisks = new Map<number, Member>();

  constructor(options: HandBackOptions) {
    this.#options = options;
    options.mapStore.subscribe((map, previous) => this.#trackDisks(map, previous));
  }

  get isNeeded(): boolean {
    const { mapStore, peers } = this.#options;
    const { map } = mapStore;
    const member = memberOf(map, peers.self.id);
    if (!includes(map, peers.self) || member!.dead !== "" || hasDisk(member!)) return false;
    if (map.assignments.length > partitionsMax) return false;
    return [...this.#lastDisks.keys()].some((partition) => holds(map.assignments[partition]!, member!.id));
  }

  /** Hands the partitions back, waiting while the store is unavailable. The node must have stopped serving for good. */
  async run(): Promise<void> {
    const { localData, log, mapStore } = this.#options;
    const summaries: Summaries = new Map();
    const unsummarized = (map: PartitionMap): number[] =>
      this.#stranded(map).filter((one) => summaries.get(one)?.term !== map.assignments[one]!.term);
    while (this.isNeeded) {
      const { map } = mapStore;
      for (const partition of unsummarized(map)) {
        const summary = await localData.summarize(partition, summariesBytes / map.assignments.length);
        summaries.set(partition, { term: map.assignments[partition]!.term, summary });
      }
      await mapStore.publish((base) =>
        this.isNeeded && unsummarized(base).length === 0 ? this.#nextMap(base, summaries) : undefined,
      );
    }
    const owners = mapStore.map.assignments.flatMap(({ owner, summary }) => (summary ? [owner] : []));
    if (owners.length === 0) return;
    const nodes = [...new Set(owners)];
    log.info(
      { event: "partitions-handed-back", partitions: owners.length, nodes },
      `${counted(owners.length, "partition")} will resume from the disks of ${nodes.join(", ")}`,
    );
  }

  #trackDisks(map: PartitionMap, previous: PartitionMap): void {
    if (this.#lastDisks.size === 0 && !map.members.some(hasDisk)) return;
    const members = new Map(map.members.map((member) => [member.id, member]));
    for (const partition of lostPartitions(map, previous)) this.#lastDisks.delete(partition);
    // A leaving member empties its disk.
    const keepsData = (member: Member | undefined): boolean => member?.leaving === false && hasDisk(member);
    for (const [partition, assignment] of map.assignments.entries()) {
      const last = this.#lastDisks.get(partition);
      const holders = holdersOf(assignment).map((id) => members.get(id));
      const disk = [...holders, last && (members.get(last.id) ?? last)].find(keepsData);
      if (disk === undefined) this.#lastDisks.delete(partition);
      else this.#lastDisks.set(partition, disk);
    }
  }

  /** The partitions that would restart empty without this node, although a disk has held them. */
  #stranded(map: PartitionMap): number[] {
    const { id } = this.#options.peers.self;
    const isGone = (holder: Member | undefined): boolean => holder?.dead === "gone" && !hasDisk(holder);
    return [...this.#lastDisks.keys()].filter((partition) => {
      const holders = holdersOf(map.assignments[partition]!);
      return (
        holders.includes(id) && holders.every((holder) => holder === id || isGone(memberOf(map, holder)))
      );
    });
  }

  /**
   * Builds the map that assigns the stranded partitions to their disks. The map also marks this node as gone, so that
   * it isn't promoted, and any remaining holder knows that it is the last.
   */
  #nextMap(map: PartitionMap, summaries: Summaries): PartitionMap {
    const epoch = map.epoch + 1;
    const { id } = this.#options.peers.self;
    const members = map.members.map((one): Member => (one.id === id ? { ...one, dead: "gone" } : one));
    const assignments = map.assignments.slice();
    for (const partition of this.#stranded(map)) {
      const [disk, { summary }] = [this.#lastDisks.get(partition)!, summaries.get(partition)!];
      if (summary === undefined) continue;
      if (!members.some((member) => member.id === disk.id)) members.push({ ...disk, dead: "gone" });
      const holders: Partial<Assignment> = { owner: disk.id, replicas: [], incoming: "", wanted: [] };
      assignments[partition] = {
        ...assignments[partition]!,
        ...holders,
        term: epoch,
        ownershipEpoch: epoch,
        came: "promotion",
        summary,
      };
    }
    return { ...map, epoch, members, assignments };
  }
}

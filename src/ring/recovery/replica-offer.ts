/**
 * Builds the report in a joining node's member record of the partition data that it retains from before a
 * restart or fencing.
 */
import { type DiskReport, diskReport, type RingDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { isDifferentCluster, type PartitionMap } from "../partition-map/partition-map.ts";
import { encodePositions, type Position } from "../partition-map/position.ts";
import type { RecoveryRequest } from "../partition-map/recovery-request.ts";
import type { LocalData } from "./local-data.ts";

const incarnationsMax = 16;

export class ReplicaOffer {
  readonly #disk: RingDisk | undefined;
  readonly #data: LocalData;
  readonly #mapStore: MapStore;
  /** Earlier incarnations of this process. */
  #incarnations: string[] = [];

  constructor(disk: RingDisk | undefined, data: LocalData, mapStore: MapStore) {
    this.#disk = disk;
    this.#data = data;
    this.#mapStore = mapStore;
  }

  fenced(incarnation: string): void {
    this.#incarnations = [...this.#incarnations, incarnation].slice(-incarnationsMax);
  }

  /** Builds the report for this node's record. Returns undefined if the node has no data to offer. */
  report(hasYielded: boolean): DiskReport | undefined {
    const { map, recoveryRequest } = this.#mapStore;
    // A node that has yielded gives up its own partitions, but not the data that it had loaded from a disk.
    if (hasYielded && this.#disk === undefined) return undefined;
    const replicas = this.#data.retained() ?? new Map<number, Position>();
    const hasPositions = replicas.size > 0;
    if (!hasPositions && this.#disk === undefined) return undefined;
    return {
      ...diskReport(this.#disk?.boots ?? [], replicas.keys(), map.assignments.length),
      ...(hasPositions && { positions: encodePositions(replicas), incarnations: this.#incarnations }),
      ...this.#folder(map, recoveryRequest),
    };
  }

  #folder(map: PartitionMap, request: RecoveryRequest | undefined): Pick<DiskReport, "folder"> {
    const saved = this.#disk?.map;
    if (saved === undefined || isDifferentCluster(saved.history, map.history)) return {};
    if (this.#incarnations.length > 0) return {};
    const isRecovered = request !== undefined && request.replaces === request.cluster;
    return { folder: { recoveredEpoch: isRecovered ? request.epoch : 0 } };
  }
}

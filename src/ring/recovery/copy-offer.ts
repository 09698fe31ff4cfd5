/**
 * Builds the report in a joining node's member record of the partition data that it retains from before a
 * restart or fencing.
 */
import { type DiskReport, diskReport, type RingDisk } from "../partition-map/disks.ts";
import { featureLevelOf, isAnother, type Table } from "../partition-map/partition-map.ts";
import { encodePositions, type Position, recoveryLevel } from "../partition-map/position.ts";
import type { RecoveryRequest } from "../partition-map/recovery-request.ts";

const incarnationsMax = 16;

export class CopyOffer {
  readonly #disk: RingDisk | undefined;
  readonly #retained: () => ReadonlyMap<number, Position> | undefined;
  /** Earlier incarnations of this process. */
  #incarnations: string[] = [];

  constructor(disk: RingDisk | undefined, retained: () => ReadonlyMap<number, Position> | undefined) {
    this.#disk = disk;
    this.#retained = retained;
  }

  fenced(incarnation: string): void {
    this.#incarnations = [...this.#incarnations, incarnation].slice(-incarnationsMax);
  }

  /** Undefined: there is nothing to offer. */
  report(table: Table, request: RecoveryRequest | undefined): DiskReport | undefined {
    const copies = this.#retained() ?? new Map<number, Position>();
    const hasPositions = featureLevelOf(table) >= recoveryLevel && copies.size > 0;
    if (!hasPositions && this.#disk === undefined) return undefined;
    return {
      ...diskReport(this.#disk?.boots ?? [], copies.keys(), table.rows.length),
      ...(hasPositions && { positions: encodePositions(copies), incarnations: this.#incarnations }),
      ...this.#folder(table, request),
    };
  }

  #folder(table: Table, request: RecoveryRequest | undefined): Pick<DiskReport, "folder"> {
    const saved = this.#disk?.table;
    if (saved === undefined || isAnother(saved.history, table.history)) return {};
    if (featureLevelOf(table) < recoveryLevel || this.#incarnations.length > 0) return {};
    const isRecovered = request !== undefined && request.replaces === request.cluster;
    return { folder: { recoveredEpoch: isRecovered ? request.epoch : 0 } };
  }
}

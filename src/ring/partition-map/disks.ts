/**
 * How the ring tracks nodes' disks. A partition whose owner and replicas have all died waits for one of their disks,
 * since each has every acknowledged write. The cluster knows a disk by the boot ID with which its node last became a
 * member. The disk records all its boot IDs since then, so an older image restored from a backup can be detected.
 */

import { aboutOf, type Member, type PartitionMap } from "./partition-map.ts";
import { decodePositions, type Position, unknownPosition } from "./position.ts";

/** The partition data that a node offers in its member record; see `recovery/replica-offer.ts`. */
export interface DiskReport {
  /** The disk's recent boot IDs, the current one last. Empty without a disk. */
  readonly boots: readonly string[];
  /** The partitions that the node has completely, as a base64 bitmap. */
  readonly partitions: string;
  /** The positions of the offered partitions, as written by `encodePositions`. */
  readonly positions?: string;
  /** The earlier incarnations of this process, whose memory it still has. */
  readonly incarnations?: readonly string[];
  /** Present if the node has just started on a folder of this cluster. */
  readonly folder?: FolderReport;
}

export interface FolderReport {
  /** The epoch up to which `ringcache recover --cluster` has accepted the folders as they are; otherwise 0. */
  readonly recoveredEpoch: number;
}

/** The cluster state that is saved in a data folder. */
export interface SavedState {
  readonly boots: readonly string[];
  /** The last map that this node knew as a member. It is used if the store has lost the map. */
  readonly map: PartitionMap | undefined;
}

/** The ring's view of this node's disk. */
export interface RingDisk extends SavedState {
  /** The boot ID of this start. */
  readonly boot: string;
  /** The previous start's boot ID, if its process has certainly ended. */
  readonly endedBoot: string | undefined;
  /**
   * Adds a boot ID to the disk as the node stops. Once the cluster knows the disk by it, a snapshot that was
   * taken while the node ran is recognised as older. Resolves with undefined if the write failed.
   */
  renewBoot(): Promise<string | undefined>;
}

/** Where a returning node still has the data of its previous incarnation. */
export type RetainedData = "memory" | "disk";

export function diskReport(boots: readonly string[], has: Iterable<number>, partitions: number): DiskReport {
  const bits = Buffer.alloc(Math.ceil(partitions / 8));
  for (const partition of has) bits[partition >> 3]! |= 1 << (partition & 7);
  return { boots, partitions: bits.toString("base64") };
}

/** Whether the member kept partitions on a disk that may still be there. */
export function hasDisk(member: Member): boolean {
  return aboutOf(member).disk !== undefined;
}

/** Whether the member has announced that it stops and will be back with its disk. */
export function isStopping(member: Member): boolean {
  return aboutOf(member).returns === true && hasDisk(member);
}

/** Whether the reporting node has the memory or the disk of the member `was`; undefined if it has neither. */
export function retainedDataOf(was: Member, report: DiskReport | undefined): RetainedData | undefined {
  if (report?.incarnations?.includes(was.incarnation)) return "memory";
  const { disk } = aboutOf(was);
  return disk !== undefined && report?.boots.includes(disk) ? "disk" : undefined;
}

/** Returns a lookup of the report's position for a partition, which is undefined if the node doesn't have it. */
export function positionsIn(report: DiskReport): (partition: number) => Position | undefined {
  const bits = Buffer.from(report.partitions, "base64");
  const positions = decodePositions(report.positions ?? "");
  return (partition) => {
    const isThere = ((bits[partition >> 3] ?? 0) & (1 << (partition & 7))) !== 0;
    return isThere ? (positions.get(partition) ?? unknownPosition) : undefined;
  };
}

/** Whether the process of that member has certainly ended, as this node has its disk. */
export function isPredecessor(member: Member, disk: Pick<RingDisk, "endedBoot"> | undefined): boolean {
  return disk?.endedBoot !== undefined && disk.endedBoot === aboutOf(member).disk;
}

/** Removes the disk from the member's metadata, so that no partition waits for it. */
export function withoutDisk(member: Member): Member {
  const { disk: _, ...about } = aboutOf(member);
  return { ...member, about };
}

export function isDiskReportLike(value: unknown): value is DiskReport {
  if (typeof value !== "object" || value === null) return false;
  const { boots, partitions, positions = "", incarnations = [] } = value as Partial<DiskReport>;
  const areTexts = (list: unknown): boolean =>
    Array.isArray(list) && list.every((one) => typeof one === "string");
  return [boots, incarnations, [partitions, positions]].every(areTexts);
}

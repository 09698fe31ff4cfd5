/** What `Membership` needs to know from the services that are built on it. It asks only once it has been started. */
import type { PeerAddress } from "../../peers/messages.ts";
import type { DiskReport } from "../partition-map/disks.ts";
import type { LastMap, MemberRecord } from "./member-record.ts";

export interface MembershipFacts {
  /** See `SharedWatchOptions.pollSources`. */
  pollSources(): readonly PeerAddress[];
  /** The reachability report that is published with each renewal. */
  reach(): Pick<MemberRecord, "unreachable" | "unknown" | "cut" | "refusals">;
  /** The data on this node's disk, which is published until the node is admitted. */
  disk(): DiskReport | undefined;
  /** Identifies the last map that this node knows. Published with every renewal, in case the store loses the map. */
  lastMap(): LastMap | undefined;
  /**
   * Whether the map lists this incarnation as alive. Called if the store lost the records and this node's lease has
   * lapsed, because its record then can't show whether it was declared dead. Rejects if the ring is closed.
   */
  isStillMember(): Promise<boolean>;
  /** Whether another incarnation that holds this node's id answers, at its address or through the store. */
  isAlive(peer: PeerAddress): Promise<boolean>;
  /** Whether this machine's kernel proves that the record's process has ended. */
  hasExited(record: MemberRecord): Promise<boolean>;
  /** Whether the record's incarnation has certainly ended, because this node now has its disk. */
  isPredecessor(record: MemberRecord): boolean;
  /** An outsider must not take the id of a silent member, because that declares it dead. */
  isOutsider(): boolean;
}

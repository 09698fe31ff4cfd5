/**
 * Encodes the reachability reports in member records. Every record is sent to all members, and during a large
 * outage each would list many ids. Beyond a few ids, the list therefore becomes a bitmap over the map's
 * members, which keeps the record small.
 */
import { crc32 } from "node:zlib";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import type { MemberRecord, Reach, ReachBits } from "./member-record.ts";

/** The maximum number of ids that a record lists instead of using bitmaps. */
const listedIdsMax = 3;
/** The number of recent member lists kept, because nodes receive a new map at different times. */
const memberListsMax = 8;

export class ReachLists {
  /** The member ids of recent maps, by checksum, newest last. */
  readonly #memberLists = new Map<string, readonly string[]>();
  #checksum = "";

  /** Must be called with every new map, before encoding or decoding. */
  follow(map: PartitionMap): void {
    const ids = map.members.map(({ id }) => id);
    this.#checksum = crc32(JSON.stringify(ids)).toString(36);
    this.#memberLists.delete(this.#checksum);
    this.#memberLists.set(this.#checksum, ids);
    for (const oldest of this.#memberLists.keys()) {
      if (this.#memberLists.size <= memberListsMax) return;
      this.#memberLists.delete(oldest);
    }
  }

  /** Encodes a report for this node's record. */
  encode(reach: Reach): Reach | { readonly cut: ReachBits } {
    const members = this.#memberLists.get(this.#checksum);
    const { unreachable, unknown } = reach;
    if (members === undefined || unreachable.length + unknown.length <= listedIdsMax) return reach;
    const bits = (ids: readonly string[]): string => encodeBitmap(members, ids);
    return { cut: { members: this.#checksum, unreachable: bits(unreachable), unknown: bits(unknown) } };
  }

  /**
   * Decodes a record's report. If it refers to a member list that this node doesn't have yet, all members
   * count as `unknown`.
   */
  decode({ cut, unreachable = [], unknown = [] }: MemberRecord): Reach {
    if (cut === undefined) return { unreachable, unknown };
    const members = this.#memberLists.get(cut.members);
    if (members === undefined)
      return { unreachable: [], unknown: this.#memberLists.get(this.#checksum) ?? [] };
    return {
      unreachable: decodeBitmap(members, cut.unreachable),
      unknown: decodeBitmap(members, cut.unknown),
    };
  }
}

function encodeBitmap(members: readonly string[], ids: readonly string[]): string {
  const wanted = new Set(ids);
  const bits = Buffer.alloc(Math.ceil(members.length / 8));
  members.forEach((id, i) => {
    if (wanted.has(id)) bits[i >> 3]! |= 1 << (i & 7);
  });
  return bits.toString("base64");
}

function decodeBitmap(members: readonly string[], text: string): string[] {
  const bits = Buffer.from(text, "base64");
  return members.filter((_, i) => ((bits[i >> 3] ?? 0) & (1 << (i & 7))) !== 0);
}

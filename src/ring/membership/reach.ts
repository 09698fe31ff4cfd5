/**
 * Whom members can't reach, as their records tell it. All members are told what a record says, and when much is out of order each has many others to name. So
 * past a few they are bits, one for each member of the table, and a record stays as short as ever.
 */
import { crc32 } from "node:zlib";
import { featureLevelOf, type Table } from "../partition-map/partition-map.ts";
import type { MemberRecord, Reach, ReachBits } from "./member-record.ts";

/** From this feature level on every member understands bits; before, all are named. */
const bitsLevel = 2;
/** Ids in a record. */
const namedMax = 3;
/** Lists of members that are remembered: not all nodes know a table at the same time. */
const rollsMax = 8;

export class ReachLists {
  /** Ids of the members of the latest tables, by what tells them apart; the newest last. */
  readonly #rolls = new Map<string, readonly string[]>();
  #name = "";
  #hasBits = false;

  /** To be called with every new table, before anything is told or read. */
  follow(table: Table): void {
    this.#hasBits = featureLevelOf(table) >= bitsLevel;
    const ids = table.members.map(({ id }) => id);
    this.#name = crc32(JSON.stringify(ids)).toString(36);
    this.#rolls.delete(this.#name);
    this.#rolls.set(this.#name, ids);
    for (const oldest of this.#rolls.keys()) {
      if (this.#rolls.size <= rollsMax) return;
      this.#rolls.delete(oldest);
    }
  }

  /** What a record says of it. */
  tell(reach: Reach): Reach | { readonly cut: ReachBits } {
    const members = this.#rolls.get(this.#name);
    const { unreachable, unknown } = reach;
    if (!this.#hasBits || members === undefined || unreachable.length + unknown.length <= namedMax)
      return reach;
    const bits = (ids: readonly string[]): string => bitsOf(members, ids);
    return { cut: { members: this.#name, unreachable: bits(unreachable), unknown: bits(unknown) } };
  }

  /** What a record has told. If it is of members that this node doesn't know of yet, it isn't known whom that one reaches. */
  read({ cut, unreachable = [], unknown = [] }: MemberRecord): Reach {
    if (cut === undefined) return { unreachable, unknown };
    const members = this.#rolls.get(cut.members);
    if (members === undefined) return { unreachable: [], unknown: this.#rolls.get(this.#name) ?? [] };
    return { unreachable: namedBy(members, cut.unreachable), unknown: namedBy(members, cut.unknown) };
  }
}

function bitsOf(members: readonly string[], ids: readonly string[]): string {
  const wanted = new Set(ids);
  const bits = Buffer.alloc(Math.ceil(members.length / 8));
  members.forEach((id, i) => {
    if (wanted.has(id)) bits[i >> 3]! |= 1 << (i & 7);
  });
  return bits.toString("base64");
}

function namedBy(members: readonly string[], text: string): string[] {
  const bits = Buffer.from(text, "base64");
  return members.filter((_, i) => ((bits[i >> 3] ?? 0) & (1 << (i & 7))) !== 0);
}

/** Compares an attic copy with a live partition, and lists the writes after which each key has its newest state. */
import { createHash } from "node:crypto";
import { Entry } from "../../engine/keyspace/entry.ts";
import type { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { PackedCursor } from "../../engine/keyspace/packed.ts";
import { Large } from "../../engine/operations/types/large.ts";
import { isBackedKey } from "../../storage/databases.ts";
import { givenFlags, isLarge, isTimed, Type, typeOf } from "../../storage/extension.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { keyOf, spanOf } from "../../storage/span.ts";
import type { Precedence } from "./precedence.ts";
import { type BackupEntry, isExpired, isUnsaved, SplitCollection } from "./split-collection.ts";

const scannedAtOnce = 1_024;

export type AtticEntry = BackupEntry | SplitCollection;
/** What happens to a key that differs, if neither side is known to be newer. */
export type ConflictPolicy = "report" | "keep" | "replace";

export interface PlannedWrite {
  /** An expired entry deletes the key. */
  readonly entry: AtticEntry;
  /** The write applies only while the key has this version; 0: while it doesn't exist. */
  readonly liveVersion: number;
  /** Replacing a value costs a node about as much as writing it. */
  readonly liveBytes: number;
}

export interface MergeInput {
  readonly entries: readonly AtticEntry[];
  /** The current time on the clock that the entries' expiry times refer to. */
  readonly nowMs: number;
  /** An export, from which the keys of `entries` are removed. */
  readonly live: Keyspace;
  readonly precedence: Precedence;
  readonly policy: ConflictPolicy;
}

export interface MergePlan {
  readonly writes: PlannedWrite[];
  readonly conflicts: Buffer[];
  /** Keys for which the cluster has the same or a newer value. */
  kept: number;
  /** Keys that were deleted after the copy was made. */
  superseded: number;
  expired: number;
  unsaved: number;
}

export function planMerge(input: MergeInput): MergePlan {
  const { entries, live, precedence } = input;
  const plan: MergePlan = { writes: [], conflicts: [], kept: 0, superseded: 0, expired: 0, unsaved: 0 };
  for (const entry of entries) {
    const found = live.peek(keyOf(entry.key));
    const action = actionFor(entry, found, input);
    if (action === "write") plan.writes.push(plannedWrite(entry, found));
    else if (action === "conflict") plan.conflicts.push(entry.key);
    else plan[action]++;
    live.remove(keyOf(entry.key));
  }
  for (let cursor = 0; cursor < cursorEnd;) {
    cursor = live.store.scan(cursor, scannedAtOnce, live.nowMs, (key, stored) => {
      const found = new Entry(stored);
      if (isBackedKey(spanOf(key)) || !precedence.wasDeleted(found.writtenAt)) return;
      const deletion = { key: Buffer.from(key), value: noBytes, expiresAtMs: 1, version: 0, flags: 0 };
      plan.writes.push(plannedWrite(deletion, found));
    });
  }
  return plan;
}

function actionFor(
  entry: AtticEntry,
  found: Entry | undefined,
  { live, nowMs, policy, precedence }: MergeInput,
): "write" | "conflict" | "kept" | "superseded" | "expired" | "unsaved" {
  if (isBackedKey(spanOf(entry.key))) return isUnsaved(entry) ? "unsaved" : "expired";
  const version = entry instanceof SplitCollection ? entry.version : entryOf(entry).writtenAt;
  const winner = precedence.winner(version, found?.writtenAt ?? 0);
  // An expired entry still removes an older value.
  if (isExpired(entry, nowMs)) return winner === "attic" && found !== undefined ? "write" : "expired";
  if (winner === "attic") return "write";
  if (winner === "live") return found === undefined ? "superseded" : "kept";
  if (policy !== "report") return policy === "replace" ? "write" : "kept";
  const own = entryOf(entry instanceof SplitCollection ? entry.whole() : entry);
  return hasSameValue(own, found!, live, entry.key) ? "kept" : "conflict";
}

function plannedWrite(entry: AtticEntry, found: Entry | undefined): PlannedWrite {
  if (found === undefined) return { entry, liveVersion: 0, liveBytes: 0 };
  const liveBytes = isLarge(found.flags) ? Number.POSITIVE_INFINITY : found.storedBytes;
  return { entry, liveVersion: found.writtenAt, liveBytes };
}

function entryOf({ value, expiresAtMs, version, flags }: BackupEntry): Entry {
  const first = (length: number): Buffer => value.subarray(0, length);
  return new Entry({ value, valueBytes: value.length, expiresAtMs, version, flags, first });
}

function hasSameValue(own: Entry, found: Entry, live: Keyspace, key: Buffer): boolean {
  const type = typeOf(own.flags);
  if (type !== found.type) return false;
  if (type === Type.string || isTimed(own.flags) || isTimed(found.flags))
    return (own.flags & givenFlags) === (found.flags & givenFlags) && own.stored.equals(found.stored);
  const members = isLarge(found.flags)
    ? Large.of(live, keyOf(key), type, spanOf(found.stored)).whole().buffer
    : found.stored;
  if (own.stored.equals(members)) return true;
  const isUnordered = type !== Type.list && own.stored.length === members.length;
  return isUnordered && digestOf(type, own.stored) === digestOf(type, members);
}

/** Independent of the members' order, which depends on a partition's hash seed. */
function digestOf(type: number, packed: Buffer): bigint {
  let sum = 0n;
  for (const members = new PackedCursor(type, spanOf(packed)); members.next();) {
    const hash = createHash("sha256").update(members.bytes.subarray(members.from, members.end));
    sum += BigInt(`0x${hash.digest("hex")}`);
  }
  return sum;
}

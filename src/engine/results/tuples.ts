/**
 * The fields of the results that have several. Nodes of different releases exchange them, so a field never moves, and a
 * new one goes last and is optional. A field whose name begins with `is` or `has` is 1 or 0.
 */
import type { Span } from "../../storage/span.ts";
import type { Failure } from "./result.ts";
import { type Tuple, trimmed, tupleCodec } from "./tuple.ts";

interface ValueWithTtl {
  readonly value: Span;
  /** 0 if there is no expiry. */
  readonly ttlMs: number;
}
export type EntryTuple = Tuple<ValueWithTtl>;
export const entryTuple = tupleCodec<ValueWithTtl>()(
  (f) => [f.value, f.ttlMs],
  ([value, ttlMs]) => ({ value, ttlMs }),
);

export interface Inspection {
  readonly valueBytes: number;
  /** The recent access count, from 0 to 3. */
  readonly frequency: number;
  readonly memoryBytes: number;
  /** A `Type`. */
  readonly type: number;
}
export type InspectTuple = Tuple<Inspection>;
export const inspectTuple = tupleCodec<Inspection>()(
  (f) => [f.valueBytes, f.frequency, f.memoryBytes, f.type],
  ([valueBytes, frequency, memoryBytes, type]) => ({ valueBytes, frequency, memoryBytes, type }),
);

export interface Description {
  /** A `Type`. */
  readonly type: number;
  /** Uncompressed. */
  readonly sizeBytes: number;
  /** 0 if there is no expiry. For a stale entry, the time until it is removed. */
  readonly ttlMs: number;
  readonly tags: readonly Span[];
  /** The first bytes of a string. Empty for a collection. */
  readonly start: Span;
  /** A `State`, if the request selected states. */
  readonly state?: number | undefined;
}
export type DescribeTuple = Tuple<Description>;
export const describeTuple = tupleCodec<Description>()(
  (f) => trimmed([f.type, f.sizeBytes, f.ttlMs, f.tags, f.start, f.state]),
  ([type, sizeBytes, ttlMs, tags, start, state]) => ({ type, sizeBytes, ttlMs, tags, start, state }),
);

interface KeyPage {
  /** The next cursor, which is `cursorEnd` after the last page. */
  readonly cursor: number;
  /** Without their database's prefix. */
  readonly keys: readonly Span[];
}
export type ScanTuple = Tuple<KeyPage>;
export const scanTuple = tupleCodec<KeyPage>()(
  (f) => [f.cursor, f.keys],
  ([cursor, keys]) => ({ cursor, keys }),
);

export interface MemberPage {
  /** The next cursor, which is 0 after the last page. */
  readonly cursor: number;
  /** Packed. */
  readonly members: Span;
}
export type MemberPageTuple = Tuple<MemberPage>;
export const memberPageTuple = tupleCodec<MemberPage>()(
  (f) => [f.cursor, f.members],
  ([cursor, members]) => ({ cursor, members }),
);

interface Popped {
  /** Which of the operation's keys had members. */
  readonly keyIndex: number;
  /** Packed. */
  readonly members: Span;
}
export type PoppedTuple = Tuple<Popped>;
export const poppedTuple = tupleCodec<Popped>()(
  (f) => [f.keyIndex, f.members],
  ([keyIndex, members]) => ({ keyIndex, members }),
);

/** The time since a hash last lost a field through expiry, and until it next does. Each is -1 if there is no such field. */
interface NearestExpiries {
  readonly agoMs: number;
  readonly leftMs: number;
}
export type NearestTuple = Tuple<NearestExpiries>;
export const nearestTuple = tupleCodec<NearestExpiries>()(
  (f) => [f.agoMs, f.leftMs],
  ([agoMs, leftMs]) => ({ agoMs, leftMs }),
);

/** The write times of an unsaved entry: see `Extension`. */
export interface WriteTimes {
  readonly writtenUs: number;
  readonly deletedUs: number;
  /** These two are absent below feature level 11. */
  readonly firstUs?: number | undefined;
  readonly origin?: number | undefined;
}
export const timesTuple = tupleCodec<WriteTimes>()(
  (f) => (f.firstUs ? [f.writtenUs, f.deletedUs, f.firstUs, f.origin] : [f.writtenUs, f.deletedUs]),
  ([writtenUs, deletedUs, firstUs, origin]) => ({ writtenUs, deletedUs, firstUs, origin }),
);

interface PutFields {
  readonly isStored: number;
  /** The key's version afterwards. Both are 0 if the key is missing, or the write wasn't compared with it. */
  readonly tokenEpoch: number;
  readonly lsn: number;
  /** Other updates are waiting for the key's turn. */
  readonly isContended?: number | undefined;
  /** Only backed caches have the remaining fields. This one is a `PutNotice`. */
  readonly notice?: number | undefined;
  /** The value that `addUnsaved` has computed. */
  readonly sum?: number | undefined;
  readonly times?: Tuple<WriteTimes> | undefined;
}
export type PutTuple = Tuple<PutFields>;
export const putTuple = tupleCodec<PutFields>()(
  (f) => trimmed([f.isStored, f.tokenEpoch, f.lsn, f.isContended, f.notice, f.sum, f.times]),
  ([isStored, tokenEpoch, lsn, isContended, notice, sum, times]) => {
    return { isStored, tokenEpoch, lsn, isContended, notice, sum, times };
  },
);

/** `Found` in `engine/operations/types/entries.ts` explains these fields. */
interface FindFields {
  readonly value: Span;
  readonly flags: number;
  readonly tokenEpoch: number;
  readonly lsn: number;
  readonly isStale: number;
  readonly ttlMs: number;
  /** -1 if the entry has no metadata. */
  readonly ageMs: number;
  readonly plainBytes: number;
  readonly tags: readonly Span[];
  readonly lifeMs: number;
  readonly idleMs: number;
  readonly staleMs: number;
  readonly place?: number | null | undefined;
  readonly stamp?: readonly number[] | null | undefined;
  readonly times?: Tuple<WriteTimes> | undefined;
}
export type FindTuple = Tuple<FindFields>;
// biome-ignore format: One field per line would hide the order.
export const findTuple = tupleCodec<FindFields>()(
  (f) => trimmed([
    f.value, f.flags, f.tokenEpoch, f.lsn, f.isStale, f.ttlMs, f.ageMs, f.plainBytes, f.tags, f.lifeMs, f.idleMs, f.staleMs,
    f.place, f.stamp, f.times,
  ]),
  ([value, flags, tokenEpoch, lsn, isStale, ttlMs, ageMs, plainBytes, tags, lifeMs, idleMs, staleMs, place, stamp, times]) =>
    ({ value, flags, tokenEpoch, lsn, isStale, ttlMs, ageMs, plainBytes, tags, lifeMs, idleMs, staleMs, place, stamp, times }),
);

/** `Loaded` in `engine/operations/types/loads.ts` explains these fields. */
interface LoadFields {
  /** A `Status`. */
  readonly status: number;
  /** These two are the load's token, or 0. For a turn, `id` is the ticket. */
  readonly ownershipEpoch: number;
  readonly id: number;
  readonly found: FindTuple | null;
  readonly message?: Span | undefined;
}
export type LoadTuple = Tuple<LoadFields>;
export const loadTuple = tupleCodec<LoadFields>()(
  (f) => trimmed([f.status, f.ownershipEpoch, f.id, f.found, f.message]),
  ([status, ownershipEpoch, id, found, message]) => ({ status, ownershipEpoch, id, found, message }),
);

/** `WindowCount` in `engine/operations/types/rate-limits.ts` explains these fields. */
interface CountFields {
  readonly sum: number | bigint | Failure | null;
  readonly ttlMs: number;
  readonly windowId: number;
  readonly isSameWindow: number;
  /** These two are absent if both are 0. */
  readonly earlyCalls?: number | undefined;
  readonly isDenied?: number | undefined;
}
export type CountTuple = Tuple<CountFields>;
export const countTuple = tupleCodec<CountFields>()(
  (f) => trimmed([f.sum, f.ttlMs, f.windowId, f.isSameWindow, f.earlyCalls, f.isDenied]),
  ([sum, ttlMs, windowId, isSameWindow, earlyCalls, isDenied]) => {
    return { sum, ttlMs, windowId, isSameWindow, earlyCalls, isDenied };
  },
);

interface ClaimedFields {
  /** As stored. */
  readonly key: Span;
  /** The token epoch of the unsaved write. */
  readonly tokenEpoch: number;
  /** The entry's last save has failed. */
  readonly hasFailed: number;
  readonly found: FindTuple;
  /** See `Listing.firstUs`. */
  readonly firstUs: number;
}
export type ClaimedTuple = Tuple<ClaimedFields>;
export const claimedTuple = tupleCodec<ClaimedFields>()(
  (f) => [f.key, f.tokenEpoch, f.hasFailed, f.found, f.firstUs],
  ([key, tokenEpoch, hasFailed, found, firstUs]) => ({ key, tokenEpoch, hasFailed, found, firstUs }),
);

interface ClaimFields {
  /** These three are the next page's `ClaimCursor`. `after` is 0 on the last page. */
  readonly ownershipEpoch: number;
  readonly after: number;
  readonly upTo: number;
  /** How many entries were left out because another process is saving them. */
  readonly skipped: number;
  readonly entries: readonly ClaimedTuple[];
}
export type ClaimTuple = Tuple<ClaimFields>;
export const claimTuple = tupleCodec<ClaimFields>()(
  (f) => [f.ownershipEpoch, f.after, f.upTo, f.skipped, f.entries],
  ([ownershipEpoch, after, upTo, skipped, entries]) => ({ ownershipEpoch, after, upTo, skipped, entries }),
);

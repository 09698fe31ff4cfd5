/** The changes that watchers receive, and the protocol between watchers and owners. */
import { RingcacheError } from "../../base/errors.ts";

/** These numbers are part of the wire format. */
export const ChangeKind = {
  /** Changes may have been missed before this. */
  gap: 0,
  /** The entry has a new value. */
  set: 1,
  delete: 2,
  /** The entry has expired. It is either gone or kept as a stale value. */
  expire: 3,
  /** The entry was evicted to free memory. */
  evict: 4,
  /** Entries with this tag were deleted or, below, marked stale. */
  deleteTag: 5,
  expireTag: 6,
  /** Entries with this key prefix were deleted. */
  clear: 7,
  /** A keyspace event, only for watchers that set {@link Filter.events}: see `entry-events.ts`. */
  event: 8,
  /** The entry has a new expiry. This and the following kinds are only for {@link Filter.isLossless}. */
  touch: 9,
  /** Markers, which the watcher itself consumes: see `continuity.ts`. The owner was serving when the feed began. */
  serving: 10,
  activated: 11,
  /** The owner has stopped serving, and has reported every change. */
  sealed: 12,
} as const;
export type ChangeKind = (typeof ChangeKind)[keyof typeof ChangeKind];

export interface Change {
  readonly kind: ChangeKind;
  /** A key, a tag or a key prefix, as Latin-1 (one character per byte). */
  readonly name: string;
  readonly partition: number;
  /** The ownership epoch of the change, under its name on the wire. Watchers ignore changes from an earlier epoch than the latest they know. */
  readonly since: number;
  /** For kind `event`: the Redis event name. Empty for a gap in the events. */
  readonly event?: string;
  /** For a marker: the partition's LSN. Absent if the owner doesn't continue the previous owner's data. */
  readonly lsn?: number | undefined;
}

/** Selects the changes of one key, or of all keys with a prefix. Both are Latin-1 (one character per byte). */
export interface Filter {
  /** Requests keyspace events instead of the other kinds of change. Gaps are still reported. */
  readonly events?: boolean;
  /**
   * With the empty prefix. Neither a burst nor a planned move causes a gap, and new expiries are
   * reported too.
   */
  readonly isLossless?: boolean | undefined;
  readonly key?: string;
  readonly prefix?: string;
}

/**
 * A watcher has one feed on each owner, which it long-polls.
 * - `begin` opens the feed. The reply is immediate, with a gap for each matching partition that the owner
 *   serves.
 * - `go on` requests the changes after number `after`. The owner replies when there are any, or after
 *   {@link holdMs}.
 * - `end` closes the feed.
 *
 * A lossless feed begins with numbered markers instead of gaps, and has two more steps:
 * - `prepare` comes from a partition's previous owner, and opens the feed for a later `begin`.
 * - `mark` asks for the number that follows the changes of all acknowledged writes.
 */
export interface FeedRequest {
  readonly id: string;
  readonly step: "begin" | "go on" | "end" | "prepare" | "mark";
  readonly filter: Filter;
  readonly after: number;
  /** For a lossless feed: the incarnation of the watcher's node. */
  readonly watcher?: string | undefined;
}

export interface FeedAnswer {
  /** `full` means that the owner has reached its feed limit, and `over` that the feed no longer exists. */
  readonly state: "open" | "over" | "full";
  /** The sequence number of the first change. */
  readonly from: number;
  readonly changes: readonly Change[];
}

/** The limit on an owner's feeds, one for each watcher that may concern it. */
export const feedsMax = 4_096;
/** The limit on one reply, and on an owner's buffer for a watcher that isn't lossless. Below: the limit for all watchers together. */
export const feedSizeBytesMax: number = 256 * 1024;
export const feedsSizeBytesMax: number = 32 * 1024 * 1024;
/** How long an owner holds a poll open while there are no changes. */
export const holdMs = 5_000;

export function isMarker({ kind }: Change): boolean {
  return kind >= ChangeKind.serving;
}

export function changeSizeBytes({ name }: Change): number {
  return 32 + name.length;
}

export function encodeFeed(message: FeedRequest | FeedAnswer): Buffer {
  return Buffer.from(JSON.stringify(message));
}

/** Throws FRAME_INVALID. */
export function decodeFeedRequest(payload: Buffer): FeedRequest {
  const request = JSON.parse(payload.toString("utf8")) as FeedRequest;
  const { id, filter, after } = request;
  const names = [filter?.key, filter?.prefix].filter((name) => typeof name === "string");
  if (names.length === 1 && Number.isSafeInteger(after) && typeof id === "string") return request;
  throw new RingcacheError("FRAME_INVALID", "invalid watch request");
}

export function decodeFeedAnswer(payload: Buffer): FeedAnswer {
  return JSON.parse(payload.toString("utf8")) as FeedAnswer;
}

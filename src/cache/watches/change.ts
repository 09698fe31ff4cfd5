/** What whoever watches is told, and how owners and watchers speak of it. */
import { RingcacheError } from "../../base/errors.ts";

/** The numbers are on the wire. */
export const ChangeKind = {
  /** Changes may have been missed before this. */
  gap: 0,
  /** The entry has another value. */
  set: 1,
  delete: 2,
  /** Its life is over: it is gone, or kept as a stale one. */
  expire: 3,
  /** It went for want of memory. */
  evict: 4,
  /** Entries with that tag are gone, or stale. */
  deleteTag: 5,
  expireTag: 6,
  /** Entries whose keys begin like that are gone. */
  clear: 7,
  /** For those who want {@link Filter.events}: see `entry-events.ts`. */
  event: 8,
} as const;
export type ChangeKind = (typeof ChangeKind)[keyof typeof ChangeKind];

export interface Change {
  readonly kind: ChangeKind;
  /** A key, a tag or the beginning of keys, one character for each byte. */
  readonly name: string;
  readonly partition: number;
  /** Of the reign that it belongs to: what comes of an earlier one is old news. */
  readonly since: number;
  /** Of kind `event`: what Redis calls it. */
  readonly event?: string;
}

/** Which changes are wanted: those of one key, or of all that begin like that. One character for each byte. */
export interface Filter {
  /** In place of other kinds of changes, beside gaps. */
  readonly events?: boolean;
  readonly key?: string;
  readonly prefix?: string;
}

/**
 * A watcher has a feed at each owner. It asks for what has come after change `after`, and is answered when there is something, or after a while. `begin`: at once,
 * with a gap for each partition that the feed is about and this owner serves. `end`: never again.
 */
export interface FeedRequest {
  readonly id: string;
  readonly step: "begin" | "go on" | "end";
  readonly filter: Filter;
  readonly after: number;
}

export interface FeedAnswer {
  /** `full`: that owner has as many as it can. `over`: the feed isn't there any more. */
  readonly state: "open" | "over" | "full";
  /** The number of the first of them. */
  readonly from: number;
  readonly changes: readonly Change[];
}

/** Of what an owner keeps for one watcher, and sends at once; and of what it keeps for all. */
export const feedSizeBytesMax: number = 256 * 1024;
export const feedsSizeBytesMax: number = 32 * 1024 * 1024;
/** How long an owner keeps a request that it has nothing to answer to. */
export const holdMs = 5_000;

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

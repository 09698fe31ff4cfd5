/** The sequential specification of a cache entry, against which histories are checked. */

export type Value = string | undefined;

/** An operation on one key. `result` is checked only if the operation completed. */
export type Action =
  | { readonly kind: "get"; readonly result?: Value }
  | { readonly kind: "has"; readonly result?: boolean }
  /**
   * A WATCH condition: the value is `expected` or absent. A watched key that was created and deleted again
   * counts as unchanged (see docs/reference/redis.md).
   */
  | { readonly kind: "still"; readonly expected: Value }
  | { readonly kind: "set"; readonly value: string; readonly ttlMs?: number; readonly isTagged?: boolean }
  /** A tag invalidation: removes the entry if it was set with the tag. */
  | { readonly kind: "untag" }
  /** Appends `value`, treating a missing entry as empty. `result` is the new length. */
  | { readonly kind: "append"; readonly value: string; readonly result?: number }
  /** Adds `value` to a collection whose members are kept sorted. `result` is whether it was new. */
  | { readonly kind: "put"; readonly value: string; readonly result?: boolean }
  /**
   * Removes `value` from a collection, and the entry if it becomes empty. `result` is whether it was a
   * member.
   */
  | { readonly kind: "cut"; readonly value: string; readonly result?: boolean }
  /** Adds to a number, treating a missing entry as 0. `result` is the sum. */
  | { readonly kind: "add"; readonly by: number; readonly result?: number }
  /** `result`: whether there was something to delete. */
  | { readonly kind: "delete"; readonly result?: boolean }
  /** A delete without a result. */
  | { readonly kind: "drop" }
  /** Sets `value` if the present one is `expected`; `result`: whether it was. */
  | {
      readonly kind: "cas";
      readonly expected: Value;
      readonly value: string;
      readonly ttlMs?: number;
      readonly result?: boolean;
    }
  /** Sets the TTL, or removes it if `ttlMs` is 0. `result` is whether the entry changed. */
  | { readonly kind: "expire"; readonly ttlMs: number; readonly result?: boolean };

/**
 * An operation's invocation and response times in milliseconds. It took effect between them. Without a
 * response, it may take effect at any later time, or never.
 */
export interface Span {
  readonly invokedAt: number;
  readonly completedAt: number | undefined;
}

export interface Entry {
  readonly value: string;
  /** The earliest and latest possible expiry times. */
  readonly mayEndMs: number;
  readonly endsMs: number;
  readonly isTagged?: boolean;
}

/** Marks an impossible result. A symbol can't be confused with any stored value. */
export const refused = Symbol("refused");

/** The tolerance for expiry times, needed because two owners treat nearly equal clocks as equal. */
export interface Slack {
  readonly earlyMs: number;
  readonly lateMs: number;
}

export const exact: Slack = { earlyMs: 0, lateMs: 0 };

/** The entry after `action`, or `refused` if it can't have had this result on this entry. */
export function act(
  entry: Entry | undefined,
  action: Action,
  span: Span,
  slack: Slack,
): Entry | undefined | typeof refused {
  const isKnown = span.completedAt !== undefined;
  switch (action.kind) {
    case "get":
      return isKnown && action.result !== entry?.value ? refused : entry;
    case "has":
      return isKnown && action.result !== (entry !== undefined) ? refused : entry;
    case "still":
      return isKnown && entry !== undefined && entry.value !== action.expected ? refused : entry;
    case "set":
      return {
        ...entryOf(action.value, action.ttlMs, span, slack),
        ...(action.isTagged && { isTagged: true }),
      };
    case "untag":
      return entry?.isTagged === true ? undefined : entry;
    case "append": {
      const value = `${entry?.value ?? ""}${action.value}`;
      return isKnown && action.result !== value.length ? refused : changed(entry, value);
    }
    case "put": {
      const members = membersOf(entry);
      const isNew = !members.includes(action.value);
      if (isKnown && action.result !== isNew) return refused;
      return isNew ? changed(entry, [...members, action.value].sort().join("")) : entry;
    }
    case "cut": {
      const members = membersOf(entry);
      const left = members.filter((member) => member !== action.value);
      if (isKnown && action.result !== left.length < members.length) return refused;
      return left.length === 0 ? undefined : changed(entry, left.join(""));
    }
    case "add": {
      const sum = Number(entry?.value ?? 0) + action.by;
      return isKnown && action.result !== sum ? refused : changed(entry, String(sum));
    }
    case "delete":
      return isKnown && action.result !== (entry !== undefined) ? refused : undefined;
    case "drop":
      return undefined;
    case "cas": {
      const applies = entry?.value === action.expected;
      if (isKnown && action.result !== applies) return refused;
      return applies ? entryOf(action.value, action.ttlMs, span, slack) : entry;
    }
    case "expire": {
      // Removing the TTL of an entry that has none changes nothing.
      const applies = entry !== undefined && (action.ttlMs > 0 || entry.endsMs !== Number.POSITIVE_INFINITY);
      if (isKnown && action.result !== applies) return refused;
      return applies ? { ...entry, ...entryOf(entry.value, action.ttlMs, span, slack) } : entry;
    }
  }
}

export function entryOf(value: string, ttlMs = 0, span: Span = atOnce, { earlyMs, lateMs } = exact): Entry {
  if (ttlMs === 0) return { value, mayEndMs: Number.POSITIVE_INFINITY, endsMs: Number.POSITIVE_INFINITY };
  const { invokedAt, completedAt = Number.MAX_VALUE } = span;
  return { value, mayEndMs: invokedAt + ttlMs - earlyMs, endsMs: completedAt + ttlMs + lateMs };
}

const atOnce: Span = { invokedAt: 0, completedAt: 0 };

/** Splits a collection's value into its members. */
function membersOf(entry: Entry | undefined): string[] {
  return entry?.value.match(/[^;]*;/g) ?? [];
}

/** Replaces the value and keeps the TTL. */
function changed(entry: Entry | undefined, value: string): Entry {
  return entry === undefined ? entryOf(value) : { ...entry, value };
}

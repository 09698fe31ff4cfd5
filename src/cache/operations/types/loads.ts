/**
 * One load for the whole cluster: {@link load} finds an entry, or says who makes it; its maker brings it by a {@link put} with the token, or gives up by
 * {@link abandon}.
 */
import { Flag } from "../../../storage/extension.ts";
import { type Key, Span } from "../../../storage/span.ts";
import type { Entry } from "../../keyspace/entry.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { noBytes } from "../../keyspace/limits.ts";
import { Code, type Operation, operation, type Request } from "../../keyspace/operation.ts";
import type { Result } from "../../keyspace/result.ts";
import { type Found, foundOf, resultOf } from "./entries.ts";
import { askAgain, Status, type Token, tellAll } from "./load-completion.ts";
import type { Execute } from "./strings.ts";

export interface Load {
  /** The caller's incarnation, and its own number for this call: who asks again gets the same token. */
  readonly holder: string;
  readonly call: number;
  /** How long the value may take, should this caller have to make it; 0: it only waits for others. */
  readonly lifeMs: number;
  /** How long it waits for somebody else's value; 0: not at all. */
  readonly waitMs: number;
  /** The part of an entry's life, in thousandths, after which one caller makes a new one; 0: none does. */
  readonly eager: number;
  /** It waits though there is a stale value. */
  readonly isPatient: boolean;
  /** The caller loads even if there is a fresh value, or a running load. Needs {@link forcedLoadLevel}. */
  readonly isForced?: boolean;
  /** The session of a reader that is going to keep a copy of what it finds; absent: it keeps none. */
  readonly reader?: number | undefined;
}

export interface Loaded {
  readonly status: Status;
  /** With `others`: of whoever makes the value; its `id` is 0 if nobody does. */
  readonly token: Token;
  /** With `others`: whoever has asked before can have been told what this caller mustn't be. */
  readonly isLate: boolean;
  /** Also with `granted` and `others`: a stale one, or one that is to be replaced soon. */
  readonly found: Found | undefined;
  /** Why it has failed. */
  readonly message: string;
  /** What the factory threw, as its caller encoded it; undefined if it didn't. */
  readonly cause: string | undefined;
}

export function loadOf(key: Uint8Array, load: Load): Operation {
  const { holder, call, lifeMs, waitMs, eager, isPatient, reader = -1 } = load;
  return operation(Code.load, [key], {
    flags: load.isForced === true ? forced : isPatient ? 1 : 0,
    numbers: [call, lifeMs, waitMs, eager, reader],
    values: [Buffer.from(holder, "latin1")],
  });
}

/** Its bytes are valid as long as the result's. */
export function loadedOf(result: Result): Loaded {
  const [status, reign, id, found, message, cause] = result as readonly [
    Status,
    number,
    number,
    Result,
    Span?,
    Span?,
  ];
  return {
    status: status === Status.late ? Status.others : status,
    token: { reign, id },
    isLate: status === Status.late,
    found: foundOf(found),
    message: message === undefined ? "" : message.buffer.toString("utf8"),
    cause: cause?.buffer.toString("utf8"),
  };
}

/** In place of `isPatient` in the flags. */
const whileThere = 2;
const forced = 3;
/** Owners of a lower feature level would treat a forced load as an ordinary one. */
export const forcedLoadLevel = 3;

/** Waits until the entry is removed or its life ends, and at most `waitMs`; makes nothing. Of many who wait, one is told of a removal. */
export function waitWhileThere(key: Uint8Array, waitMs: number): Operation {
  return operation(Code.load, [key], {
    flags: whileThere,
    numbers: [0, 0, waitMs, 0, -1],
    values: [noBytes],
  });
}

/** Whether the request may wait at the owner for another caller. */
export function mayBlock(request: Request): boolean {
  return blockingMsOf(request) > 0;
}

/** How long it may wait there. */
export function blockingMsOf(request: Request): number {
  return request.code === Code.load ? request.numbers[2]! : 0;
}

/** {@link loadOf} makes one, and {@link loadedOf} reads what it results in. */
export const load: Execute = (space, { keys, numbers, values, flags }) => {
  const key = keys[0]!;
  const [call, lifeMs, waitMs, eager, reader] = numbers as readonly [number, number, number, number, number];
  if (flags === whileThere) return awaitChange(space, key, waitMs);
  const holder = values[0]!.buffer.toString("latin1");
  const entry = space.find(key);
  if (flags !== forced && entry !== undefined && !entry.isStale && !isOld(space, entry, eager)) {
    const place = reader < 0 ? -1 : space.readers?.register(reader, key);
    return [Status.hit, 0, 0, resultOf(space, entry, place)];
  }
  const found = entry === undefined ? null : resultOf(space, entry);
  const { flights } = space;
  const name = nameOf(key);
  // Its answer was lost on the way.
  const granted = flights.grantedTo(name, holder, call);
  if (granted !== undefined) return [Status.granted, space.reign, granted.id, found];
  const flight = flags === forced ? undefined : flights.of(name);
  if (flight !== undefined) {
    const isPatient = waitMs > 0 && (entry === undefined || (flags === 1 && entry.isStale));
    if (!isPatient) return [flight.isLate ? Status.late : Status.others, space.reign, flight.id, found];
    if (flights.isFull) return [Status.full, 0, 0, found];
    space.awaited = { what: flight, waitMs };
    return null;
  }
  if (flags !== forced && entry !== undefined && flights.isResting(name)) return [Status.others, 0, 0, found];
  if (lifeMs === 0) return [Status.again, 0, 0, found];
  const begun = flights.begin(name, holder, call, lifeMs, space.version - 1);
  return begun === undefined ? [Status.full, 0, 0, found] : [Status.granted, space.reign, begun.id, found];
};

function awaitChange(space: Keyspace, key: Key, waitMs: number): Result {
  const entry = space.peek(key);
  if (entry === undefined || space.flights.isFull) return askAgain;
  const leftMs = entry.expiresAtMs === 0 ? waitMs : Math.max(entry.expiresAtMs - space.nowMs, 1);
  space.awaited = { what: nameOf(key), waitMs: Math.min(waitMs, leftMs) };
  return null;
}

/** So much of its life is over that somebody should make a new one, before all miss it. */
function isOld(space: Keyspace, { extension, expiresAtMs, flags }: Entry, eager: number): boolean {
  const { storedAtMs } = extension;
  if (eager === 0 || storedAtMs === 0 || expiresAtMs === 0 || (flags & Flag.nothing) !== 0) return false;
  return space.nowMs - storedAtMs >= ((expiresAtMs - storedAtMs) * eager) / 1_000;
}

/** What its maker says when it brings no value: there is none, it has failed, or it has one that the cluster doesn't take. */
const Outcome = { nothing: 0, failed: 1, refused: 2 } as const;
const statusOf = [Status.nothing, Status.failed, Status.full] as const;

/** From this feature level on, a failed load passes its cause to the waiters. */
export const failureCauseLevel = 4;

export interface Abandonment {
  readonly outcome: keyof typeof Outcome;
  readonly message?: string;
  /** See {@link Loaded.cause}. Needs {@link failureCauseLevel}. */
  readonly cause?: string | undefined;
  /** For this long nobody tries again, if there is a stale value. */
  readonly restMs?: number;
}

export function abandonOf(key: Uint8Array, token: Token, abandonment: Abandonment): Operation {
  const { outcome, message = "", cause, restMs = 0 } = abandonment;
  return operation(Code.abandon, [key], {
    flags: Outcome[outcome],
    numbers: [token.reign, token.id, restMs],
    values: (cause === undefined ? [message] : [message, cause]).map((text) => Buffer.from(text, "utf8")),
  });
}

/** See {@link abandonOf}. 1 if the token was good, else 0. */
export const abandon: Execute = (space, { keys, numbers, values, flags }) => {
  const [reign, id, restMs] = numbers as readonly [number, number, number];
  const flight = reign === space.reign ? space.flights.end(id) : undefined;
  if (flight === undefined) return 0;
  if (!flight.isVoid) space.flights.failed(nameOf(keys[0]!), restMs);
  const entry = space.peekAny(keys[0]!);
  const found = flags === Outcome.nothing || entry === undefined ? null : resultOf(space, entry);
  const reason = values.map(({ buffer }) => new Span().of(buffer));
  // What has no value tells no tags.
  const isOutdated = flags === Outcome.nothing && flight.isLate;
  tellAll(space, flight, [statusOf[flags as 0] ?? Status.again, 0, 0, found, ...reason], isOutdated);
  return 1;
};

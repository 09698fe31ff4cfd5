/**
 * The operations of a cluster-wide single-flight load. {@link load} returns the entry or decides which caller
 * loads it. That caller delivers the value with a {@link put} that carries its token, or gives up with
 * {@link abandon}.
 */
import { Flag } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Entry } from "../../keyspace/entry.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { noBytes } from "../../keyspace/limits.ts";
import type { OperationOf } from "../../keyspace/operation.ts";
import {
  Code,
  layouts,
  type Operation,
  onlyUnversioned,
  operation,
  type Request,
} from "../../keyspace/operation.ts";
import { satisfies } from "../../keyspace/reserved-tags.ts";
import type { Failure, Result } from "../../results/result.ts";
import type { FindTuple, LoadTuple } from "../../results/tuples.ts";
import { loadTuple } from "../../results/tuples.ts";
import { copyOfFound, type Found, findResultOf, foundOf } from "./entries.ts";
import {
  Basis,
  limitOf,
  loadResultOf,
  noToken,
  notifyWaiters,
  overlapsRemoval,
  retryResult,
  Status,
  type Token,
} from "./load-completion.ts";
import { type Execute, get } from "./strings.ts";

export interface LoadRequest {
  /**
   * The caller's incarnation and its ID for this call, so that a retry gets the same token. The library leaves the
   * incarnation to {@link withHolder}.
   */
  readonly holder?: string;
  readonly call: number;
  /** The load's timeout if this caller is chosen. With 0, it only waits for other callers. */
  readonly lifeMs: number;
  /** How long to wait for another caller's load; 0 means don't wait. */
  readonly waitMs: number;
  /**
   * Early refresh: the fraction of the TTL, in thousandths, after which one caller reloads the value. 0
   * disables it.
   */
  readonly eager: number;
  /** Wait for the load even if there is a stale value. */
  readonly waitsForLoad: boolean;
  /** The caller loads even if there is a fresh value, or a running load. */
  readonly isForced?: boolean;
  /** The session of a reader that will keep the result in its near cache; absent otherwise. */
  readonly reader?: number | undefined;
  /** An entry that doesn't {@link satisfies satisfy} these is loaded again. */
  readonly tags?: readonly Buffer[];
}

export interface Loaded {
  readonly status: Status;
  /** With `others`, the token of the load in progress. Its `id` is 0 if there is none. After a wait, see {@link limitOf}. */
  readonly token: Token;
  /**
   * With `others`: an invalidation followed the start of the load, so a value that is valid for earlier
   * callers may not be valid for this one.
   */
  readonly isLate: boolean;
  /** The entry. With `granted` and `others`, it is stale, due for an early refresh, or lacks the request's tags. */
  readonly found: Found | undefined;
  /** See {@link Abandonment.message}. */
  readonly message: string;
}

export function loadOf(key: Uint8Array, load: LoadRequest): Operation<LoadTuple | Failure> {
  const { holder = "", call, lifeMs, waitMs, eager, waitsForLoad, reader = -1, tags = [] } = load;
  return operation(Code.load, [key], {
    flags: load.isForced === true ? forced : waitsForLoad ? 1 : 0,
    call,
    lifeMs,
    waitMs,
    eager,
    reader,
    holder: Buffer.from(holder, "latin1"),
    tags,
  }) as Operation<LoadTuple | Failure>;
}

type LoadTerms = Required<Pick<LoadRequest, "call" | "lifeMs" | "eager" | "tags">>;

const noHolder = [spanOf(noBytes)];

/**
 * Combines a `get`, `find` or `nearFind` with the load that would follow its miss. A hit has the result of the read, as
 * does any answer from this node's replica. {@link isLoaded} tells the results apart.
 */
export function readOrLoadOf<R extends Result>(
  read: Operation<R>,
  { call, lifeMs, eager, tags }: LoadTerms,
): Operation<R | LoadTuple> {
  const { code, keys } = read;
  // Filled by position, because `operation` would look up each name on this hot path.
  const numbers = new Array<number>(layouts[Code.load]!.numbers.length);
  numbers[At.load.call] = call;
  numbers[At.load.lifeMs] = lifeMs;
  numbers[At.load.waitMs] = 0;
  numbers[At.load.eager] = eager;
  numbers[At.load.reader] = code === Code.nearFind ? read.numbers[At.nearFind.reader]! : -1;
  return {
    code: Code.load,
    keys,
    values: tags.length === 0 ? noHolder : [...noHolder, ...tags.map((tag) => spanOf(tag))],
    numbers,
    flags: code === Code.get ? afterGet : afterFind,
  };
}

/** The code of the read in a {@link readOrLoadOf}, or of any other request itself. */
export function readCodeOf(request: Request): Request["code"] {
  if (request.code !== Code.load || request.flags < afterGet) return request.code;
  if (request.flags === afterGet) return Code.get;
  return hasReader(request) ? Code.nearFind : Code.find;
}

/** The read of a {@link readOrLoadOf}, without its load. */
export function readIn(load: Operation): Operation {
  const code = readCodeOf(load) as Code;
  return { ...load, code, flags: code === Code.get ? onlyUnversioned : 0 };
}

/** Whether a result of {@link load} is one for {@link loadedOf}, rather than that of a read. */
export function isLoaded(result: Result): result is LoadTuple {
  // The first field of the other list, that of `find`, is a value.
  return Array.isArray(result) && typeof result[0] === "number";
}

/** The same load with another {@link LoadRequest.holder}. Any other request is returned as it is. */
export function withHolder(request: Request, holder: string): Request {
  if (request.code !== Code.load || request.flags === untilRemoved) return request;
  return { ...request, values: request.values.with(At.load.holder, spanOf(Buffer.from(holder, "latin1"))) };
}

/** Whether the load has a {@link LoadRequest.reader}. */
export function hasReader({ numbers }: Operation): boolean {
  return numbers[At.load.reader]! >= 0;
}

/** The same load with another {@link LoadRequest.reader}. */
export function withReader(load: Operation, reader = -1): Operation {
  return { ...load, numbers: load.numbers.with(At.load.reader, reader) };
}

/** Replaces the entry in a result of {@link load}, `find` or `nearFind`. A result without an entry is returned as it is. */
export function withFound(result: Result, change: (found: FindTuple) => FindTuple): Result {
  if (!isLoaded(result)) return Array.isArray(result) ? change(result as Result as FindTuple) : result;
  const fields = loadTuple.decode(result);
  return fields.found === null ? result : loadTuple.encode({ ...fields, found: change(fields.found) });
}

/** Decodes the result of {@link load}. The bytes are valid only as long as the result's. */
export function loadedOf(result: LoadTuple): Loaded {
  const { status, ownershipEpoch, id, found, message } = loadTuple.decode(result);
  return {
    status: status === Status.late ? Status.others : (status as Status),
    token: { ownershipEpoch, id },
    isLate: status === Status.late,
    found: foundOf(found),
    message: message === undefined ? "" : message.buffer.toString("utf8"),
  };
}

/** Like {@link loadedOf}, but outlives the result. */
export function copyOfLoaded(result: LoadTuple): Loaded {
  const loaded = loadedOf(result);
  return { ...loaded, found: loaded.found && copyOfFound(loaded.found) };
}

/** Further values of the flags, where 1 means `waitsForLoad`. */
const untilRemoved = 2;
const forced = 3;
const afterGet = 4;
const afterFind = 5;

/** Waits up to `waitMs` for the entry to be removed or to expire, without loading. A removal wakes only one waiter. */
export function waitUntilRemoved(key: Uint8Array, waitMs: number): OperationOf<"load"> {
  return operation(Code.load, [key], {
    flags: untilRemoved,
    call: 0,
    lifeMs: 0,
    waitMs,
    eager: 0,
    reader: -1,
    holder: noBytes,
    tags: [],
  });
}

/** Whether the request may wait at the owner for another caller. */
export function mayBlock(request: Request): boolean {
  return blockingMsOf(request) > 0;
}

/** How long the request may wait at the owner. */
export function blockingMsOf(request: Request): number {
  if (request.code === Code.load) return request.numbers[At.load.waitMs]!;
  return request.code === Code.takeTurn ? request.numbers[At.takeTurn.waitMs]! : 0;
}

/** {@link loadOf} builds the operation, and {@link loadedOf} decodes its result. */
export const load: Execute<"load"> = (keyspace, request) => {
  const { keys, numbers, flags } = request;
  const key = keys[0]!;
  const waitMs = numbers[At.load.waitMs]!;
  const eager = numbers[At.load.eager]!;
  const reader = numbers[At.load.reader]!;
  if (flags === untilRemoved) return awaitChange(keyspace, key, waitMs);
  if (flags === afterGet) {
    const { hits, misses } = keyspace;
    const value = get(keyspace, request);
    if (value !== null && !keyspace.isVersioned) return value;
    // The next lookup counts the request.
    Object.assign(keyspace, { hits, misses });
  }
  const entry = keyspace.find(key);
  const isUsable = entry !== undefined && satisfies(entry, requiredTagsOf(request));
  if (flags === forced || !isUsable || entry.isStale || isDueForRefresh(keyspace, entry, eager))
    return beginOrJoin(keyspace, request, entry, isUsable);
  return hitOf(
    request,
    findResultOf(keyspace, entry, reader < 0 ? -1 : keyspace.readers?.register(reader, key)),
  );
};

/** See {@link LoadRequest.tags}. */
export function requiredTagsOf({ values }: Operation): Buffer[] {
  return values.slice(At.load.tags).map(({ buffer }) => buffer);
}

/** Whether the request is a load that any fresh entry can answer, with {@link hitOf}. */
export function acceptsHit(request: Request): boolean {
  return request.code === Code.load && (request.flags === 0 || request.flags >= afterGet);
}

/** The result of a load for the result of a `find`. */
export function hitOf({ flags }: Operation, found: FindTuple): FindTuple | LoadTuple {
  return flags === afterFind ? found : loadResultOf(Status.hit, noToken, found);
}

function beginOrJoin(
  keyspace: Keyspace,
  { keys, numbers, values, flags }: Operation,
  entry: Entry | undefined,
  isUsable: boolean,
): LoadTuple {
  const call = numbers[At.load.call]!;
  const lifeMs = numbers[At.load.lifeMs]!;
  const waitMs = numbers[At.load.waitMs]!;
  const holder = values[At.load.holder]!.buffer.toString("latin1");
  const found = entry === undefined ? null : findResultOf(keyspace, entry);
  const { loads, ownershipEpoch } = keyspace;
  const answer = (status: Status, load?: { readonly id: number }): LoadTuple =>
    loadResultOf(status, load === undefined ? noToken : { ownershipEpoch, id: load.id }, found);
  const name = nameOf(keys[0]!);
  // A retry of a call whose reply was lost gets the same token.
  const granted = loads.grantedTo(name, holder, call);
  if (granted !== undefined) return answer(Status.granted, granted);
  const running = flags === forced ? undefined : loads.of(name);
  if (running !== undefined) {
    const waitsForLoad = waitMs > 0 && (!isUsable || (flags === 1 && entry!.isStale));
    if (!waitsForLoad) return answer(running.isLate ? Status.late : Status.others, running);
    if (loads.isFull) return answer(Status.full);
    return keyspace.defer(running, waitMs);
  }
  if (flags !== forced && isUsable && loads.isBackingOff(name)) return answer(Status.others);
  if (lifeMs === 0) return answer(Status.again);
  const begun = loads.begin(name, holder, call, lifeMs, keyspace.host?.windows?.current);
  return begun === undefined ? answer(Status.full) : answer(Status.granted, begun);
}

function awaitChange(keyspace: Keyspace, key: Key, waitMs: number): LoadTuple {
  const entry = keyspace.peek(key);
  if (entry === undefined || keyspace.loads.isFull) return retryResult;
  const leftMs = entry.expiresAtMs === 0 ? waitMs : Math.max(entry.expiresAtMs - keyspace.nowMs, 1);
  return keyspace.defer(nameOf(key), Math.min(waitMs, leftMs));
}

/** Whether enough of the TTL has passed for one caller to refresh the entry before all callers miss. */
function isDueForRefresh(
  keyspace: Keyspace,
  { extension, expiresAtMs, flags }: Entry,
  eager: number,
): boolean {
  const { storedAtMs } = extension;
  if (eager === 0 || storedAtMs === 0 || expiresAtMs === 0 || (flags & Flag.nothing) !== 0) return false;
  return keyspace.nowMs - storedAtMs >= ((expiresAtMs - storedAtMs) * eager) / 1_000;
}

/** Why a load delivers no value: none exists, the factory failed, the cluster rejects the value, or no factory ran. */
const Outcome = { nothing: 0, failed: 1, refused: 2, declined: 3 } as const;
const statusOf = [Status.nothing, Status.failed, Status.full, Status.again] as const;
/** Added to the outcome if the factory has read the cache. */
const nestedFlag = 4;

export interface Abandonment {
  readonly outcome: keyof typeof Outcome;
  readonly basis?: Basis;
  /** For the waiters: why the load failed or, with `nothing`, the loader's schema version unless that is 0. */
  readonly message?: string;
  /** Backoff before the next load, which applies only while there is a stale value. */
  readonly backoffMs?: number;
}

export function abandonOf(key: Uint8Array, token: Token, abandonment: Abandonment): OperationOf<"abandon"> {
  const { outcome, basis = Basis.source, message = "", backoffMs = 0 } = abandonment;
  return operation(Code.abandon, [key], {
    flags: Outcome[outcome] | (basis === Basis.source ? 0 : nestedFlag),
    ownershipEpoch: token.ownershipEpoch,
    id: token.id,
    backoffMs,
    message: Buffer.from(message),
  });
}

/** See {@link abandonOf}. Returns 1 if the token was valid and the load overlaps no removal, else 0. */
export const abandon: Execute<"abandon"> = (keyspace, { keys, numbers, values, flags }) => {
  const ownershipEpoch = numbers[At.abandon.ownershipEpoch]!;
  const id = numbers[At.abandon.id]!;
  const backoffMs = numbers[At.abandon.backoffMs]!;
  const running = ownershipEpoch === keyspace.ownershipEpoch ? keyspace.loads.end(id) : undefined;
  if (running === undefined) return 0;
  if (!running.isVoid) keyspace.loads.failed(nameOf(keys[0]!), backoffMs);
  const entry = keyspace.peekAny(keys[0]!);
  const outcome = flags & ~nestedFlag;
  const found = outcome === Outcome.nothing || entry === undefined ? null : findResultOf(keyspace, entry);
  const message = new Span().of(values[At.abandon.message]!.buffer);
  // A load without a value reports no tags, so any invalidation may have affected it.
  const isOutdated = outcome === Outcome.nothing && running.isLate;
  if (outcome !== flags) keyspace.host?.windows?.nestedLoadEnded?.();
  const isExposed = outcome !== flags && overlapsRemoval(keyspace, keys[0]!, running, Basis.cache);
  const limit = limitOf({ ownershipEpoch, id }, isExposed);
  notifyWaiters(
    keyspace,
    running,
    loadResultOf(statusOf[outcome] ?? Status.again, limit, found, message),
    isOutdated,
  );
  return isExposed ? 0 : 1;
};

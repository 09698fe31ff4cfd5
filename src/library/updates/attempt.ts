/**
 * One attempt to update a key, for a batch of calls from the head of a queue. Its steps are:
 *
 * 1. Read the entry, either optimistically or by waiting for the key's turn. A backed cache then loads a missing entry.
 * 2. Run the calls' callbacks in order, each on the value that the previous one has returned.
 * 3. Commit: write the last value on condition that the entry's version is unchanged. If no callback has returned a
 *    value, only end the turn, if there is one.
 * 4. If the commit has succeeded, settle the calls. Otherwise `Updates` retries them, because even a callback's error
 *    may stem from an outdated value.
 */
import { isDeepStrictEqual } from "node:util";
import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { sleep, type Timer } from "../../base/runtime.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import { hasCounterTag, withoutSchemaTag } from "../../engine/keyspace/reserved-tags.ts";
import { exclusiveLifeMs } from "../../engine/keyspace/turns.ts";
import { endTurnOf, overtaking, takeTurnOf } from "../../engine/operations/turns.ts";
import {
  copyOfFound,
  type Found,
  foundOf,
  isNegative,
  type Put,
  type PutResult,
  storedOf,
} from "../../engine/operations/types/entries.ts";
import { Status } from "../../engine/operations/types/load-completion.ts";
import { copyOfLoaded } from "../../engine/operations/types/loads.ts";
import type { FindTuple } from "../../engine/results/tuples.ts";
import { integerOf } from "../../storage/integer.ts";
import { type Encoded, isPacked } from "../encoding/codec.ts";
import { type CallOptions, isOne, timeoutMsOf } from "../options/calls.ts";
import { preservedOptionsOf } from "../options/entry-options.ts";
import { runCallback } from "../requests/call-order.ts";
import type { ReportingPut, Scope } from "../requests/scope.ts";
import type { UpdateCall } from "./update-call.ts";

/**
 * The owner ends a turn after this long. The time grows with a call's attempts, so that a busy process succeeds
 * eventually.
 */
const turnMs = backoff({ firstMs: 100, maxMs: exclusiveLifeMs });
/**
 * After this many lost turns, a slow call's turn is exclusive. Exclusive turns any sooner would cost a saturated key
 * its throughput.
 */
const lostTurnsMax = 12;
/** A request for a turn is repeated after this long, so that a long queue doesn't use up the request's deadline. */
const waitMsMax = 250;
/** A batch takes no further calls beyond these limits. */
const batchCallsMax = 1_024;
const batchMsMax = 10;

/** What a backed cache does differently. */
export interface Backing {
  /** Whether {@link load} must also confirm a saved entry that has no value. */
  readonly confirmsAbsence: boolean;
  /** Loads a missing entry into the cache, or with `isAbsent` confirms that the key still has no value. */
  load(name: string, isAbsent: boolean, call: CallOptions | undefined): Promise<unknown>;
  /** The serialized value with which an update of a saved entry begins. */
  asSaved(bytes: Buffer): Buffer;
  store(name: string, encoded: Encoded, put: Put, call: CallOptions | undefined): Promise<PutResult>;
}

type CallOutcome<V> = { readonly value: V | undefined } | { readonly error: unknown };

export class Attempt<V> {
  /**
   * The batch, which leaves the queue when the read has ended. It is empty if an overdue attempt has failed meanwhile
   * and dissolved the queue. A call that this attempt doesn't end needs another attempt.
   */
  calls: UpdateCall<V>[] = [];
  /** Whether the write was refused, or other callers were waiting for the key's turn. */
  isContended = false;
  /** Identifies the turn in which `#found` was read, even after that turn has ended. 0 if the read was optimistic. */
  ticket = 0;
  readonly #scope: Scope<V>;
  readonly #backing: Backing | undefined;
  readonly #queue: UpdateCall<V>[];
  /** Supplies the key and the options, which all calls of the queue share. */
  readonly #first: UpdateCall<V>;
  /** What each callback has returned or thrown. Callers get their outcomes only after the commit. */
  readonly #outcomes = new Map<UpdateCall<V>, CallOutcome<V>>();
  /** The entry as it was read. The write is conditional on its version. */
  #found: Found | undefined;
  /** The serialized, uncompressed value for the next callback. Undefined if the key has no usable value. */
  #currentBytes: Buffer | undefined;
  /** The value that the latest callback was given. */
  #argument: V | undefined;
  /** The last value that a callback has returned. */
  #toWrite: Encoded | undefined;

  constructor(scope: Scope<V>, backing: Backing | undefined, queue: UpdateCall<V>[]) {
    this.#scope = scope;
    this.#backing = backing;
    this.#queue = queue;
    this.#first = queue[0]!;
  }

  /**
   * Rejects if a request fails, and then leaves it to the caller to fail {@link calls}. Calls `onOverdue` when a
   * callback's promise outlasts its `holdMs`. The queue may then continue, while this attempt still waits for the
   * promise and tries to commit.
   */
  async run(takesTurn: boolean, onOverdue: () => void): Promise<void> {
    const { codec } = this.#scope;
    const { name, key, limit, callbackKind } = this.#first;
    // An optimistic batch is closed before its read is sent, because a later call may follow a `set` that the read has
    // missed.
    const count =
      callbackKind !== "sync" ? 1 : Math.min(takesTurn ? batchCallsMax : this.#queue.length, batchCallsMax);
    try {
      const read = takesTurn ? this.#takeTurn() : this.#scope.execute(ofKey(Code.find, key), ownFound, limit);
      this.#found = await read;
    } finally {
      this.calls = this.#queue.splice(0, count);
    }
    if (this.#isUnloaded || this.#needsConfirming) {
      // A load may take seconds, so the attempt gives up its turn and continues optimistically.
      this.releaseTurn();
      this.ticket = 0;
      await this.#backing!.load(name, !this.#isUnloaded, limit);
      // Read again in this attempt, because a retry would queue behind the calls that have arrived during the load.
      this.#found = await this.#scope.execute(ofKey(Code.find, key), ownFound, limit);
      if (this.#isUnloaded) return;
    }
    const found = this.#found;
    const tags = [...(found?.tags ?? []), ...(this.#first.put.tags ?? [])];
    for (const call of this.calls) call.onTags?.(tags);
    codec.version.refuseOtherState(found, "update", name);
    if (found !== undefined && !found.isStale && !isNegative(found) && codec.version.accepts(found)) {
      const plain = isPacked(found) ? await codec.unpack(found) : found.value;
      this.#currentBytes =
        this.#backing === undefined || found.isExempt ? plain : this.#backing.asSaved(plain);
    }
    const pending = this.#runCallbacks();
    if (pending !== undefined) await this.#awaitCallback(pending, onOverdue);
    if (!(await this.#commit())) return;
    for (const [call, outcome] of this.#outcomes) {
      if ("error" in outcome) call.fail(outcome.error);
      else call.succeed(outcome.value);
    }
  }

  /** Whether a backed cache lacks a fresh entry. A missing row counts as loaded, because it has a negative entry. */
  get #isUnloaded(): boolean {
    return this.#backing !== undefined && this.#found?.isStale !== false;
  }

  get #needsConfirming(): boolean {
    return this.#backing?.confirmsAbsence === true && isNegative(this.#found!) && !this.#found!.isExempt;
  }

  /** Passes the turn on without a write. The owner ignores the request if the turn has already ended. */
  releaseTurn(): void {
    if (this.ticket !== 0) this.#endTurn().catch(ignored);
  }

  /**
   * Waits for the key's turn, and returns the entry as of the grant. A repeated request keeps its place through its
   * ticket.
   */
  async #takeTurn(): Promise<Found | undefined> {
    const { key, limit } = this.#first;
    const lifeMs = this.#turnLifeMs();
    const waitMs = Math.min(waitMsMax, this.#scope.host.handle.requestDeadlineMs / 4);
    // The wait for the turn doesn't count against the caller's timeout.
    const timeoutMs =
      limit?.timeout === undefined ? undefined : Math.min(timeoutMsOf(limit.timeout) + 2 * waitMs, 600_000);
    const call = timeoutMs === undefined ? undefined : { timeout: timeoutMs / 1_000 };
    for (let ticket = 0; ;) {
      const request = takeTurnOf(key, { ticket, lifeMs, waitMs });
      const { status, token, found } = await this.#scope.execute(request, copyOfLoaded, call);
      ticket = token.id;
      if (status === Status.full) await sleep(this.#scope.host.runtime, waitMs);
      if (status !== Status.granted) continue;
      invariant(ticket !== 0, "a turn was granted without a ticket");
      this.ticket = ticket;
      return found;
    }
  }

  #turnLifeMs(): number {
    const { isSlow, holdMs, lostTurns } = this.#first;
    if (isSlow) return lostTurns < lostTurnsMax ? holdMs + turnMs(1) : exclusiveLifeMs;
    return turnMs(this.#queue.reduce((max, { attempts }) => Math.max(max, attempts), 1));
  }

  /** Returns the callback's promise, if there is one and its call is alone in the batch. */
  #runCallbacks(): PromiseLike<V | undefined> | undefined {
    const { calls } = this;
    const { codec, host } = this.#scope;
    const untilMs = calls.length > 1 ? host.runtime.monotonicMs() + batchMsMax : 0;
    for (const [i, call] of calls.entries()) {
      if (call.isEnded) continue;
      if (i > 0 && host.runtime.monotonicMs() > untilMs) {
        // The remaining calls return to the head of the queue, so that the batch doesn't outlast its turn.
        while (calls.length > i) this.#queue.unshift(calls.pop()!);
        break;
      }
      try {
        const before = this.#currentBytes && codec.decodeRetained(this.#currentBytes, call.name);
        this.#argument = before;
        const result = call.context.runInAsyncScope(() => runCallback(call, call.next, before));
        if (!isPromise(result)) this.#accept(call, result);
        else if (calls.length === 1) return result;
        else call.discard(result);
      } catch (error) {
        this.#outcomes.set(call, { error });
      }
    }
    return undefined;
  }

  /** Records a callback's result. Undefined leaves the value as it is. Throws if the result can't be stored. */
  #accept(call: UpdateCall<V>, value: V | undefined): void {
    if (call.isEnded) return;
    if (value !== undefined) {
      const encoded = this.#scope.codec.encode(value);
      call.beginWrite();
      this.#toWrite = encoded;
      this.#currentBytes = encoded.bytes;
    } else if (this.#isArgumentModified(call.name)) {
      const message =
        "the callback of update modified its argument, but returned nothing: return the new value";
      throw new RingcacheError("FIELD_INVALID", message);
    }
    this.#outcomes.set(call, { value });
  }

  #isArgumentModified(name: string): boolean {
    if (typeof this.#argument !== "object") return false;
    const { codec } = this.#scope;
    if (isDeepStrictEqual(this.#argument, codec.decodeRetained(this.#currentBytes!, name))) return false;
    // Two invalid dates are never equal, but their bytes are.
    return !codec.encode(this.#argument).bytes.equals(this.#currentBytes!);
  }

  async #awaitCallback(pending: PromiseLike<V | undefined>, onOverdue: () => void): Promise<void> {
    const call = this.calls[0]!;
    const { runtime } = this.#scope.host;
    const fromMs = runtime.monotonicMs();
    call.callbackKind = "async";
    const timer: Timer = runtime.after(call.holdMs, () => {
      call.callbackKind = "overdue";
      this.releaseTurn();
      onOverdue();
    });
    try {
      this.#accept(call, await pending);
    } catch (error) {
      this.#outcomes.set(call, { error });
    } finally {
      timer.cancel();
      call.runMs = runtime.monotonicMs() - fromMs;
    }
  }

  /** Returns whether the callbacks have seen the current value, and their result is stored. */
  async #commit(): Promise<boolean> {
    const value = this.#toWrite;
    // A read in a turn isn't ordered with the caller's earlier writes, so `endTurn` must confirm the version that it
    // found.
    if (value === undefined) return this.ticket === 0 || (await this.#endTurn());
    const { name, key, limit } = this.#first;
    const put = this.#conditionalPut();
    const { stored, isContended } = await (this.#backing?.store(name, value, put, limit) ??
      this.#scope.store(key, value, put, storedOf, limit));
    this.isContended = isContended === true || !stored;
    return stored;
  }

  #conditionalPut(): ReportingPut {
    const { put, options } = this.#first;
    const found = this.#found;
    // Only a backed cache has a version for a missing value.
    const isMissing = found === undefined || (isNegative(found) && this.#backing === undefined);
    const keepsOptions =
      !isMissing && !found.isStale && this.#backing === undefined && this.#scope.codec.version.accepts(found);
    return Object.assign(
      keepsOptions ? preservedOptionsOf(this.#successorOf(found), put, options) : { ...put },
      {
        if: isMissing ? ("absent" as const) : found.version,
        turn: hasTurns(this.#scope) ? this.#turnOfWrite() : undefined,
      },
    );
  }

  /** A counter that stops being a number gets the caller's version, like any other value. */
  #successorOf(found: Found): Found {
    if (!hasCounterTag(found) || integerOf(this.#toWrite!.bytes) !== undefined) return found;
    return { ...found, tags: this.#scope.codec.version.withTag(withoutSchemaTag(found.tags)) };
  }

  /**
   * The ticket with which the write is sent. A slow call that holds no turn overtakes the holder, because refusing its
   * finished work would waste as much time as the turn saves.
   */
  #turnOfWrite(): number | undefined {
    const { isSlow, callbackKind } = this.calls[0]!;
    if (!isSlow || (this.ticket !== 0 && callbackKind !== "overdue")) return this.ticket;
    return overtaking;
  }

  /** Resolves with whether the entry still has the version that was read. */
  #endTurn(): Promise<boolean> {
    const { key, limit } = this.#first;
    return this.#scope.execute(endTurnOf(key, this.ticket, this.#found?.version), isOne, limit);
  }
}

/**
 * False until the node has joined. Calls then neither queue nor take turns, so that each waits for the join with its
 * own deadline.
 */
export function hasTurns({ host }: Scope<unknown>): boolean {
  return host.handle.joining === undefined;
}

function ownFound(result: FindTuple | null): Found | undefined {
  const found = foundOf(result);
  return found && copyOfFound(found);
}

function isPromise<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof (value as PromiseLike<T> | undefined)?.then === "function";
}

function ignored(): void {}

/** One attempt to update a key: a read, the callbacks of a batch of calls, and one conditional write. */
import { isDeepStrictEqual } from "node:util";
import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { sleep, type Timer } from "../../base/runtime.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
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
import { type Encoded, isPacked } from "../encoding/codec.ts";
import { type CallOptions, isOne, timeoutMsOf } from "../options/calls.ts";
import { preservedOptionsOf } from "../options/entry-options.ts";
import type { ReportingPut, Scope } from "../requests/scope.ts";
import type { UpdateCall } from "./update-call.ts";

/** A turn ends by itself after this long. It grows with the attempts, so that a busy process succeeds eventually. */
const turnMs = backoff({ firstMs: 100, maxMs: exclusiveLifeMs });
/** After this many lost turns, a slow call's turn is exclusive. Earlier ones would cost a saturated key its throughput. */
const lostTurnsMax = 12;
/** A request for a turn is repeated after this long, so that a long queue doesn't use up its deadline. */
const waitMsMax = 250;
/** A batch takes no further calls beyond these limits. */
const batchCallsMax = 1_024;
const batchMsMax = 10;

/** What a backed cache does differently. */
export interface Backing {
  /** Loads a missing entry into the cache. */
  load(name: string, call: CallOptions | undefined): Promise<void>;
  /** The serialized value with which an update of a saved entry begins. */
  asSaved(bytes: Buffer): Buffer;
  store(name: string, encoded: Encoded, put: Put, call: CallOptions | undefined): Promise<PutResult>;
}

type CallOutcome<V> = { readonly value: V | undefined } | { readonly error: unknown };

export class Attempt<V> {
  /** The calls that it has taken from the queue. Those that it doesn't end need another attempt. */
  calls: UpdateCall<V>[] = [];
  /** Other callers were waiting for the key, or have changed it. */
  isContended = false;
  /** Identifies its turn. 0 if it has had none. */
  ticket = 0;
  readonly #scope: Scope<V>;
  readonly #backing: Backing | undefined;
  readonly #queue: UpdateCall<V>[];
  /** Supplies the key and the options, which all calls of the queue share. */
  readonly #first: UpdateCall<V>;
  readonly #outcomes = new Map<UpdateCall<V>, CallOutcome<V>>();
  #found: Found | undefined;
  /** The serialized value for the next callback. */
  #plain: Buffer | undefined;
  /** The value that the latest callback was given. */
  #argument: V | undefined;
  #written: Encoded | undefined;

  constructor(scope: Scope<V>, backing: Backing | undefined, queue: UpdateCall<V>[]) {
    this.#scope = scope;
    this.#backing = backing;
    this.#queue = queue;
    this.#first = queue[0]!;
  }

  /**
   * Rejects if a request fails, without ending its calls. `onOverdue` is called when a callback's promise has lost the turn,
   * so that the queue can continue.
   */
  async run(takesTurn: boolean, onOverdue: () => void): Promise<void> {
    const { codec } = this.#scope;
    const { name, key, limit, isAsync } = this.#first;
    // A call that arrives after an optimistic read may follow a `set` that the read has missed.
    const count = isAsync ? 1 : Math.min(takesTurn ? batchCallsMax : this.#queue.length, batchCallsMax);
    try {
      const read = takesTurn ? this.#takeTurn() : this.#scope.execute(ofKey(Code.find, key), ownFound, limit);
      this.#found = await read;
    } finally {
      this.calls = this.#queue.splice(0, count);
    }
    if (this.#isUnloaded) {
      this.releaseTurn();
      this.ticket = 0;
      await this.#backing!.load(name, limit);
      // Another attempt would come after the calls that have arrived meanwhile.
      this.#found = await this.#scope.execute(ofKey(Code.find, key), ownFound, limit);
      if (this.#isUnloaded) return;
    }
    const found = this.#found;
    if (found !== undefined && !found.isStale && !isNegative(found) && codec.version.accepts(found)) {
      const plain = isPacked(found) ? await codec.unpack(found) : found.value;
      this.#plain = this.#backing === undefined || found.isExempt ? plain : this.#backing.asSaved(plain);
    }
    const pending = this.#apply();
    if (pending !== undefined) await this.#await(pending, onOverdue);
    if (!(await this.#commit())) return;
    for (const [call, outcome] of this.#outcomes) {
      if ("error" in outcome) call.fail(outcome.error);
      else call.succeed(outcome.value);
    }
  }

  get #isUnloaded(): boolean {
    return this.#backing !== undefined && this.#found?.isStale !== false;
  }

  /** Does nothing if the turn has already ended. */
  releaseTurn(): void {
    if (this.ticket !== 0) this.#endTurn().catch(ignored);
  }

  async #takeTurn(): Promise<Found | undefined> {
    const { key, limit } = this.#first;
    const lifeMs = this.#turnLifeMs();
    const waitMs = Math.min(waitMsMax, this.#scope.host.handle.requestDeadlineMs / 4);
    // The wait doesn't count against the caller's timeout.
    const timeoutMs = limit && Math.min(timeoutMsOf(limit.timeout!) + 2 * waitMs, 600_000);
    const call = timeoutMs === undefined ? undefined : { timeout: timeoutMs / 1_000 };
    for (let ticket = 0; ;) {
      const request = takeTurnOf(key, { ticket, lifeMs, waitMs });
      const { status, token, found } = await this.#scope.execute(request, copyOfLoaded, call);
      ticket = token.id;
      if (status === Status.full) await sleep(this.#scope.host.runtime, waitMs);
      if (status !== Status.granted) continue;
      this.ticket = ticket;
      return found;
    }
  }

  #turnLifeMs(): number {
    const { isSlow, holdMs, lostTurns } = this.#first;
    if (isSlow) return lostTurns < lostTurnsMax ? holdMs + turnMs(1) : exclusiveLifeMs;
    return turnMs(this.#queue.reduce((max, { attempts }) => Math.max(max, attempts), 1));
  }

  /** Runs the callbacks. Returns the promise of a call that is alone in its batch. */
  #apply(): PromiseLike<V | undefined> | undefined {
    const { calls } = this;
    const { codec, host } = this.#scope;
    const untilMs = calls.length > 1 ? host.runtime.monotonicMs() + batchMsMax : 0;
    for (const [i, call] of calls.entries()) {
      if (call.isEnded) continue;
      if (i > 0 && host.runtime.monotonicMs() > untilMs) {
        while (calls.length > i) this.#queue.unshift(calls.pop()!);
        break;
      }
      try {
        const before = this.#plain && codec.decodeRetained(this.#plain, call.name);
        this.#argument = before;
        const result = call.context.runInAsyncScope(call.next, undefined, before);
        if (!isPromise(result)) this.#accept(call, result);
        else if (calls.length === 1) return result;
        else call.discard(result);
      } catch (error) {
        this.#outcomes.set(call, { error });
      }
    }
    return undefined;
  }

  #accept(call: UpdateCall<V>, value: V | undefined): void {
    if (call.isEnded) return;
    if (value !== undefined) {
      this.#written = this.#scope.codec.encode(value);
      this.#plain = this.#written.bytes;
      call.isWriting = true;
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
    if (isDeepStrictEqual(this.#argument, codec.decodeRetained(this.#plain!, name))) return false;
    // Two invalid dates are never equal, but their bytes are.
    return !codec.encode(this.#argument).bytes.equals(this.#plain!);
  }

  async #await(pending: PromiseLike<V | undefined>, onOverdue: () => void): Promise<void> {
    const call = this.calls[0]!;
    const { runtime } = this.#scope.host;
    const fromMs = runtime.monotonicMs();
    call.isAsync = true;
    call.isOverdue = false;
    const timer: Timer = runtime.after(call.holdMs, () => {
      call.isOverdue = true;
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
    const written = this.#written;
    // A turn's read isn't ordered with the caller's earlier writes, so it must be confirmed.
    if (written === undefined) return this.ticket === 0 || (await this.#endTurn());
    const { name, key, limit } = this.#first;
    const put = this.#put();
    const { stored, isContended } = await (this.#backing?.store(name, written, put, limit) ??
      this.#scope.store(key, written, put, storedOf, limit));
    this.isContended = isContended === true || !stored;
    return stored;
  }

  #put(): ReportingPut {
    const { put, options } = this.#first;
    const found = this.#found;
    // Only a backed cache has a version for a missing value.
    const isMissing = found === undefined || (isNegative(found) && this.#backing === undefined);
    const isKept =
      !isMissing && !found.isStale && this.#backing === undefined && this.#scope.codec.version.accepts(found);
    return Object.assign(isKept ? preservedOptionsOf(found, put, options) : { ...put }, {
      if: isMissing ? ("absent" as const) : found.version,
      turn: hasTurns(this.#scope) ? this.#turnOfWrite() : undefined,
    });
  }

  /** Refusing a slow callback's finished work would waste as much time as the turn saves, so its write overtakes. */
  #turnOfWrite(): number | undefined {
    const { isSlow, isOverdue } = this.calls[0]!;
    if (!isSlow || (this.ticket !== 0 && !isOverdue)) return this.ticket;
    return this.#scope.host.hasLevel10 ? overtaking : undefined;
  }

  #endTurn(): Promise<boolean> {
    const { key, limit } = this.#first;
    return this.#scope.execute(endTurnOf(key, this.ticket, this.#found?.version), isOne, limit);
  }
}

/** Before the join, calls don't queue for turns, so that each waits for the join with its own deadline. */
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

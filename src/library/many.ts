/** Many keys in one call. What can't be done for one of them says nothing about the others. */

import { RingcacheError } from "../base/errors.ts";
import { microtask } from "../base/runtime.ts";
import { batchOperationsMax } from "../cache/keyspace/limits.ts";
import { Code, ofKey } from "../cache/keyspace/operation.ts";
import { isFailure, type Result, wrongTypeError } from "../cache/keyspace/result.ts";
import type { Listener } from "../cache/protocol/answers.ts";
import type { Batch } from "../cache/routing/batch.ts";
import { libraryCaller } from "../cache/routing/key-order.ts";
import { requireIterable } from "../config/options.ts";
import type { Span } from "../storage/span.ts";
import { keySizeBytes, requireKey } from "./encoding/keys.ts";
import { type CallOptions, checkCall, isOne, throwIfAborted, unlessAborted } from "./options/calls.ts";
import type { SetOptions } from "./options/entry-options.ts";
import { read } from "./reading.ts";
import type { Scope } from "./scope.ts";

/** Results by key, in request order. Failed keys are listed in `errors`. */
export class Results<T> extends Map<string, T> {
  readonly errors: Map<string, Error> = new Map();
}

/** At a time: the next are sent when all of these are answered. */
const keysAtOnce = batchOperationsMax;

/** See `Cache.getMany`. */
export async function getMany<V>(
  scope: Scope<V>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<V>> {
  requireIterable(keys, "getMany", '["user:1"]');
  checkCall(call, "getMany");
  const all = [...keys];
  const found = await readMany(scope, all, call);
  scope.counts.hits += found.size;
  scope.counts.misses += all.length - found.size;
  return found;
}

/** As {@link getMany}, and isn't counted. */
export async function readMany<V>(
  scope: Scope<V>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<V>> {
  const found = new Results<V>();
  const hasNear = scope.near?.isOn === true;
  const isPlain = !hasNear && scope.codec.compressAboveBytes === undefined && call?.timeout === undefined;
  await inParts(keys, call, async (part) => {
    const values = await (isPlain
      ? readTogether(scope, part, found.errors)
      : readEach(scope, part, found.errors, call));
    for (let i = 0; i < part.length; i++) {
      const value = values[i];
      if (value !== undefined) found.set(part[i]!, value);
    }
  });
  return found;
}

/** See `Cache.setMany`. */
export async function setMany<V>(
  scope: Scope<V>,
  entries: Iterable<readonly [string, V]>,
  options: SetOptions | undefined,
): Promise<Results<true>> {
  requireIterable(entries, "setMany", '[["user:1", value]]');
  scope.put(options, "setMany");
  const all = [...entries];
  for (const entry of all) requireIterable(entry, "setMany", '[["user:1", value]]');
  return await each(all, options, async ([key, value]) => {
    const encoded = scope.codec.encode(value);
    const bytes = scope.key(key);
    // Each with a jitter of its own.
    return await scope.store(bytes, encoded, scope.put(options, "setMany"), () => true as const, options);
  });
}

/** See `Cache.deleteMany`. */
export async function deleteMany(
  scope: Scope<unknown>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<boolean>> {
  requireIterable(keys, "deleteMany", '["user:1"]');
  checkCall(call, "deleteMany");
  const all = function* (): Generator<readonly [string]> {
    for (const key of keys) yield [key];
  };
  return await each(all(), call, ([key]) => scope.run(ofKey(Code.delete, scope.key(key)), isOne, call));
}

async function each<Item extends readonly [string, ...unknown[]], T>(
  items: Iterable<Item>,
  call: CallOptions | undefined,
  one: (item: Item) => Promise<T>,
): Promise<Results<T>> {
  const results = new Results<T>();
  await inParts(items, call, async (part) => {
    // What is sent in one turn reaches each owner in one message.
    const outcomes = await Promise.allSettled(part.map(async (item) => one(item)));
    for (const [i, outcome] of outcomes.entries()) {
      const [key] = part[i]!;
      if (outcome.status === "fulfilled") results.set(key, outcome.value);
      else results.errors.set(key, outcome.reason as Error);
    }
  });
  return results;
}

export async function inParts<Item>(
  items: Iterable<Item>,
  call: CallOptions | undefined,
  dealWith: (part: Item[]) => Promise<void>,
): Promise<void> {
  let part: Item[] = [];
  const flush = async (): Promise<void> => {
    const work = dealWith(part);
    part = [];
    const signal = call?.signal;
    throwIfAborted(signal);
    await (signal === undefined ? work : unlessAborted(work, signal, "unknown"));
  };
  throwIfAborted(call?.signal);
  for (const item of items) {
    part.push(item);
    if (part.length === keysAtOnce) await flush();
  }
  if (part.length > 0) await flush();
}

type Values<V> = readonly (V | undefined)[];

function readEach<V>(
  scope: Scope<V>,
  keys: readonly string[],
  errors: Map<string, Error>,
  call: CallOptions | undefined,
): Promise<Values<V>> {
  const readOne = async (key: string): Promise<V | undefined> => {
    try {
      return await read(scope, key, call);
    } catch (error) {
      errors.set(key, error as Error);
      return undefined;
    }
  };
  return Promise.all(keys.map(readOne));
}

/** As {@link readEach}, without a promise for each key. */
function readTogether<V>(
  scope: Scope<V>,
  keys: readonly string[],
  errors: Map<string, Error>,
): Promise<Values<V>> {
  return new Promise((resolve) => {
    const reads = new BatchedReads(scope, keys, errors, resolve);
    scope.host.together((batch) => reads.ask(batch));
  });
}

/** Reads of one turn: one message to each owner. */
class BatchedReads<V> implements Listener {
  readonly #scope: Scope<V>;
  readonly #keys: readonly string[];
  readonly #errors: Map<string, Error>;
  readonly #resolve: (values: Values<V>) => void;
  readonly #values: (V | undefined)[];
  /** By number of the read: whose value it is among {@link #keys}. */
  readonly #places: number[] = [];
  /** While this node reads its own. */
  #here: number[] | undefined;
  #left: number;
  readonly #startedMs: number;

  constructor(
    scope: Scope<V>,
    keys: readonly string[],
    errors: Map<string, Error>,
    resolve: (values: Values<V>) => void,
  ) {
    this.#scope = scope;
    this.#keys = keys;
    this.#errors = errors;
    this.#resolve = resolve;
    this.#values = new Array<undefined>(keys.length).fill(undefined);
    this.#left = keys.length;
    this.#startedMs = scope.host.runtime.monotonicMs();
  }

  ask(batch: Batch): void {
    this.#name(batch);
    const here: number[] = [];
    this.#here = here;
    const isValid = batch.read(this, libraryCaller);
    this.#here = undefined;
    if (isValid) return;
    // This node may not serve any more: what it has read in this turn means nothing.
    const error = new RingcacheError("LINK_LOST", "this node lost its lease during the read");
    for (const place of here) {
      this.#values[place] = undefined;
      this.#errors.set(this.#keys[place]!, error);
    }
  }

  done(number: number, result: Result): void {
    const place = this.#places[number]!;
    this.#here?.push(place);
    try {
      if (isFailure(result)) throw wrongTypeError();
      if (result !== null) this.#values[place] = this.#scope.codec.decode(result as Span, this.#keys[place]!);
    } catch (thrown) {
      this.#fail(place, thrown as Error);
      return;
    }
    this.#end();
  }

  failed(number: number, error: Error): void {
    this.#fail(this.#places[number]!, error);
  }

  #fail(place: number, error: Error): void {
    this.#errors.set(this.#keys[place]!, error);
    this.#end();
  }

  /** Names the reads. Those of what can't be keys have failed. */
  #name(batch: Batch): void {
    const { prefix } = this.#scope;
    const ends: number[] = [];
    let text = "";
    let end = 0;
    for (let i = 0; i < this.#keys.length; i++) {
      try {
        const name = prefix + requireKey(this.#keys[i]!);
        end += keySizeBytes(name);
        text += name;
        ends.push(end);
        this.#places.push(i);
      } catch (thrown) {
        this.#fail(i, thrown as RingcacheError);
      }
    }
    // One buffer for all: each would cost as much as a look-up.
    const bytes = Buffer.from(text);
    let from = 0;
    for (const to of ends) {
      batch.add(Code.get, bytes, from, to);
      from = to;
    }
  }

  #end(): void {
    if (--this.#left !== 0) return;
    this.#logIfSlow();
    // Not in this turn: what was read in it may still turn out to mean nothing.
    microtask(() => this.#resolve(this.#values));
  }

  #logIfSlow(): void {
    const { node, runtime } = this.#scope.host;
    const durationMs = runtime.monotonicMs() - this.#startedMs;
    const first = this.#places[0];
    if (first === undefined || durationMs < node.slowLog.thresholdMs) return;
    const key = this.#scope.key(this.#keys[first]!);
    node.slowLog.add({ interface: "library", command: "getMany", database: 0, key }, durationMs);
  }
}

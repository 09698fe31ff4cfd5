/**
 * Loads the missing entries of a backed cache, once per cluster. The database is current only for a key that the owner
 * lacks, so `load` is called only with the owner's token, and never as a fallback.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import { raceTimeout, sleep } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { unrestorableTagBytes } from "../../engine/keyspace/reserved-tags.ts";
import { isNegative, putOf } from "../../engine/operations/types/entries.ts";
import { Status } from "../../engine/operations/types/load-completion.ts";
import {
  type Abandonment,
  abandonOf,
  copyOfLoaded,
  type Loaded,
  loadOf,
} from "../../engine/operations/types/loads.ts";
import { Flag } from "../../storage/extension.ts";
import type { Encoded } from "../encoding/codec.ts";
import type { CallOptions } from "../options/calls.ts";
import type { BackedScope } from "./backed-scope.ts";
import { changeOf, messageCharsMax, saveChanges } from "./saving.ts";

export const loadMsMax = 10_000;
/** A caller gives up after waiting for this many loads of others that time out. */
const awaitedLoadsMax = 3;
const retryMs = 20;
const failuresKept = 256;

/** Stands for a key without a value: one that the database lacks, or a delete. */
export const absent: Encoded = { bytes: noBytes, flags: Flag.nothing, plainBytes: 0 };

export interface LoadedValue<V> {
  readonly value: V | undefined;
  /** Why the cache has refused the value, which is valid nevertheless. */
  readonly storeError?: unknown;
}

type Grant = readonly [name: string, loaded: Loaded];

export class Loader<V> {
  readonly #scope: BackedScope<V>;
  /** By key, this process's latest failure, with its time on the monotonic clock. */
  readonly #failures = new RecentMap<{ readonly atMs: number; readonly error: unknown }>(failuresKept);
  #calls: number;

  constructor(scope: BackedScope<V>) {
    this.#scope = scope;
    this.#calls = Math.floor(scope.host.runtime.random() * 2 ** 40);
  }

  /** Returns a promise for each of the distinct keys. Those that nobody else is loading share one call of `load`. */
  load(names: readonly string[]): Promise<LoadedValue<V>>[] {
    const startMs = this.#scope.host.runtime.monotonicMs();
    const asked = names.map((name) => this.#ask(name, 0));
    const fetched = Promise.allSettled(asked).then((answers) =>
      this.#fetch(
        answers.flatMap((answer, i): Grant[] =>
          answer.status === "fulfilled" && answer.value.status === Status.granted
            ? [[names[i]!, answer.value]]
            : [],
        ),
      ),
    );
    return names.map(async (name, i) => {
      const loaded = await asked[i]!;
      return await (loaded.status === Status.granted
        ? this.#complete([name, loaded], fetched)
        : this.#await(name, loaded, startMs));
    });
  }

  /** Loads one key for an update, which needs the entry. Rejects if the cache refuses it. */
  async cache(name: string, call: CallOptions | undefined): Promise<V | undefined> {
    const { value, storeError } = await this.#scope.within(this.load([name])[0]!, call);
    if (storeError !== undefined) throw storeError;
    return value;
  }

  async #ask(name: string, waitMs: number): Promise<Loaded> {
    const terms = { call: ++this.#calls, lifeMs: loadMsMax, waitMs, eager: 0, waitsForLoad: true };
    return await this.#scope.execute(loadOf(this.#scope.key(name), terms), copyOfLoaded);
  }

  /** Waits for another caller's load, and takes over if that ends without a value. Only a failure in this process is shared. */
  async #await(name: string, first: Loaded, startMs: number): Promise<LoadedValue<V>> {
    const { codec, host } = this.#scope;
    const untilMs = host.runtime.monotonicMs() + awaitedLoadsMax * loadMsMax;
    for (let loaded = first; host.runtime.monotonicMs() < untilMs;) {
      const { status, found } = loaded;
      if (status === Status.hit || status === Status.made)
        return { value: isNegative(found!) ? undefined : await codec.decodeFound(found!, name) };
      if (status === Status.granted)
        return await this.#complete([name, loaded], this.#fetch([[name, loaded]]));
      const failure = status === Status.failed ? this.#failures.get(name) : undefined;
      if (failure !== undefined && failure.atMs >= startMs) throw failure.error;
      if (status === Status.full) await sleep(host.runtime, retryMs);
      loaded = await this.#ask(name, host.handle.requestDeadlineMs / 4);
    }
    throw new RingcacheError("DEADLINE_EXCEEDED", `other callers' loads of ${described(name)} took too long`);
  }

  /** Every caller that has a grant awaits the result, and nobody else. */
  async #fetch(grants: readonly Grant[]): Promise<ReadonlyMap<string, V | undefined>> {
    if (grants.length === 0) return new Map();
    const { counts, host, namespace } = this.#scope;
    const startMs = host.runtime.monotonicMs();
    counts.loads += grants.length;
    try {
      return await raceTimeout(host.runtime, this.#query(grants), loadMsMax, () => {
        throw new RingcacheError(
          "FACTORY_TIMEOUT",
          `load of "${namespace}" took over ${loadMsMax / 1_000} s`,
        );
      });
    } catch (error) {
      counts.failedLoads += grants.length;
      throw error;
    } finally {
      counts.loadDurations.add(host.runtime.monotonicMs() - startMs, grants.length);
    }
  }

  async #query(grants: readonly Grant[]): Promise<ReadonlyMap<string, V | undefined>> {
    const scope = this.#scope;
    // An unsaved entry from a disk may be newer or older than its row. Saving it lets the database decide.
    const fromDisk = grants.flatMap(([name, { found }]) => (found ? [changeOf(scope, name, found)] : []));
    if (fromDisk.length > 0) await saveChanges(scope, await Promise.all(fromDisk));
    const names = new Set(grants.map(([name]) => name));
    try {
      const values = checked(await scope.rules.load([...names]), names);
      // The load may have reached another server.
      if (scope.sourceCheck !== undefined) await scope.sourceCheck.prepare(false);
      return values;
    } catch (cause) {
      throw new RingcacheError("FACTORY_FAILED", `load of "${scope.namespace}" failed: ${messageOf(cause)}`, {
        cause,
      });
    }
  }

  /** Stores the value, or a negative entry, so that an update has a version to compare. */
  async #complete(
    [name, { token }]: Grant,
    fetched: Promise<ReadonlyMap<string, V | undefined>>,
  ): Promise<LoadedValue<V>> {
    const scope = this.#scope;
    const key = scope.key(name);
    const abandon = (abandonment: Abandonment): Promise<unknown> =>
      scope.execute(abandonOf(key, token, abandonment), ignored).catch(ignored);
    let encoded: Encoded;
    let value: V | undefined;
    try {
      const given = (await fetched).get(name);
      encoded = given === undefined ? absent : scope.codec.encode(given);
      // A later hit returns the decoded value, and so does this call.
      value = given === undefined ? undefined : scope.codec.decodeRetained(encoded.bytes, name);
    } catch (error) {
      this.#failures.set(name, { atMs: scope.host.runtime.monotonicMs(), error });
      await abandon({ outcome: "failed", message: messageOf(error).slice(0, messageCharsMax) });
      throw error;
    }
    try {
      const { bytes, flags, plainBytes } = (await scope.codec.compress(encoded)) ?? encoded;
      const put = { flags, plainBytes, token, expiry: scope.rules.expiry, tags: [unrestorableTagBytes] };
      await scope.execute(putOf(key, bytes, put), ignored);
      return { value };
    } catch (storeError) {
      scope.counts.unstored++;
      void abandon({ outcome: "declined" });
      return { value, storeError };
    }
  }
}

/** A key of another type, such as a numeric ID, would pass for a missing row, which the next update would overwrite. */
function checked<V>(values: ReadonlyMap<string, V>, names: ReadonlySet<string>): ReadonlyMap<string, V> {
  if (typeof values?.get !== "function" || typeof values.keys !== "function")
    throw new TypeError(`it must return a Map, not ${described(values)}`);
  for (const key of values.keys()) {
    if (!names.has(key))
      throw new TypeError(
        `it returned the ${typeof key} ${described(key)}, which is none of the requested keys`,
      );
  }
  return values;
}

function ignored(): void {}

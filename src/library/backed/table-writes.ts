/**
 * The writes of a backed cache that has a table. They keep the columns that a value omits, and a column's row must exist. So a
 * `set` is a read-modify-write too, which later reads and updates of the key wait for.
 */
import { types } from "node:util";
import { keptAlive } from "../../base/runtime.ts";
import { isPlainObject } from "../../config/options.ts";
import type { CallOptions } from "../options/calls.ts";
import type { Limits } from "../requests/send.ts";
import type { Next } from "../updates/update-call.ts";
import { Updates } from "../updates/updates.ts";
import type { BackedScope } from "./backed-scope.ts";
import { forget } from "./dropping.ts";
import { absent, type Loader, loadMsMax } from "./loader.ts";
import { type Merged, missingRow, type Table } from "./options.ts";
import type { Writer } from "./writer.ts";

/** Thrown instead of calling the callback with a row that should be loaded again. */
const otherColumns: unique symbol = Symbol("otherColumns");

type Merge<V> = (value: V, before: V | undefined) => Merged<V>;

/** Copies the data of a value whose write has to wait, so that the caller may reuse it. Instances of other classes are shared. */
export function copyOf<V>(value: V, enclosing: readonly unknown[] = []): V {
  if (typeof value !== "object" || value === null || enclosing.includes(value)) return value;
  if (types.isDate(value)) return structuredClone(value);
  if (types.isUint8Array(value)) return Buffer.from(value) as V;
  const path = [...enclosing, value];
  if (Array.isArray(value)) return value.map((one) => copyOf(one, path)) as V;
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, copyOf(one, path)])) as V;
}

export class TableWrites<V> {
  readonly #scope: BackedScope<V>;
  readonly #table: Table<V>;
  readonly #loader: Loader<V>;
  readonly #writer: Writer<V>;
  /** Another program may have inserted a row that is cached as missing, so an update asks the database again. */
  readonly #updates: Updates<V>;
  /**
   * The `set` of a row doesn't ask again. Its caller may have been told that the row is missing, so it must lose to that insert.
   */
  readonly #sets: Updates<V>;

  constructor(scope: BackedScope<V>, table: Table<V>, loader: Loader<V>, writer: Writer<V>) {
    this.#scope = scope;
    this.#table = table;
    this.#loader = loader;
    this.#writer = writer;
    const updatesOf = (confirmsAbsence: boolean): Updates<V> =>
      new Updates(scope, {
        confirmsAbsence,
        load: (name, isAbsent, call) => this.#load(name, isAbsent, call),
        asSaved: (bytes) => table.asSaved(bytes),
        store: (name, encoded, put, call) => writer.store(name, encoded, put, call),
      });
    this.#updates = updatesOf(true);
    this.#sets = updatesOf(!table.hasRows);
  }

  /** Once a later `delete` of the row has begun (`successor`), the value is no longer written, because it would undo that `delete`. */
  set(name: string, value: V, call: CallOptions | undefined): Promise<void> {
    const [scope, writer] = [this.#scope, this.#writer];
    const { sizeBytes, whole, over } = this.#table.setOf(name, value);
    const encoded = whole && scope.codec.encode(whole);
    const write = (rest: Limits | undefined): Promise<void> =>
      writer.inSequence(name, false, async (sequence) => {
        // A whole row needs no load if the cache has none to merge with. A column's cached value shows that its row exists.
        const { hasRows } = this.#table;
        const isWhole = encoded && sequence.successor === undefined && (hasRows || scope.host.hasLevel11);
        const put = { if: hasRows ? "absent" : "present" } as const;
        if (isWhole && (await writer.store(name, encoded, put, rest, sequence)).stored) return true;
        const next: Next<V> = () => (sequence.successor === undefined ? value : undefined);
        return (await this.#update(this.#sets, name, next, (_, before) => over(before), rest)) !== undefined;
      });
    return scope.inOrder("write", name, call, write, sizeBytes);
  }

  /** A column is set to NULL. */
  delete(name: string, call: CallOptions | undefined): Promise<void> {
    if (!this.#table.hasRows)
      return this.set(name, null as V, call).catch((error) => {
        if (Object(error).cause !== missingRow) throw error;
      });
    this.#table.requireDelete();
    return this.#scope.inOrder("write", name, call, (rest) => this.#writer.replace(name, absent, rest));
  }

  async update(name: string, next: Next<V>, limits: Limits | undefined): Promise<V | undefined> {
    const table = this.#table;
    const merge: Merge<V> = (value, before) => table.updated(name, value, before);
    const merged = await this.#update(this.#updates, name, next, merge, limits);
    return merged && table.readValue(merged);
  }

  /**
   * A cached row with other columns than the table's is forgotten and loaded again. An unsaved row can't be, so that retry takes any
   * columns. A write that doesn't fit is repeated once with a fresh definition.
   */
  #update(
    updates: Updates<V>,
    name: string,
    next: Next<V>,
    merge: Merge<V>,
    limits: Limits | undefined,
  ): Promise<V | undefined> {
    const { leftMs, ...call } = limits ?? {};
    const scope = this.#scope;
    const update = (isChecked: boolean): Promise<V | undefined> =>
      keptAlive(
        scope.host.runtime,
        updates.update(name, this.#merging(next, merge, isChecked, call), call, leftMs),
      );
    const attempt = (): Promise<V | undefined> =>
      update(true).catch(async (error) => {
        if (error !== otherColumns) throw error;
        await forget(scope, name, false, call);
        return await update(false);
      });
    return attempt().catch((error) => scope.refreshed(error, call).then(attempt));
  }

  /** The result passes what `next` returns through `merge`. With `isChecked`, it may throw {@link otherColumns}. */
  #merging(next: Next<V>, merge: Merge<V>, isChecked: boolean, call: CallOptions): Next<V> {
    const merging: Next<V> = (before) => {
      if (isChecked && before !== undefined && !this.#table.hasColumnsOf(before)) throw otherColumns;
      const finish = (value: V | undefined): Merged<V> | undefined => {
        const merged = value === undefined ? undefined : merge(value, before);
        return types.isPromise(merged) ? this.#answer(merged as Promise<V>, call) : merged;
      };
      const result = next(before) as Promise<V | undefined>;
      return typeof result?.then === "function" ? result.then(finish) : finish(result as V | undefined);
    };
    // Updates batch the callbacks that aren't async functions.
    return types.isAsyncFunction(next) ? async (before) => await merging(before) : merging;
  }

  /** A column without a value is confirmed even right after its load, because a negative entry doesn't say whether the row exists. */
  async #load(name: string, isAbsent: boolean, call: CallOptions | undefined): Promise<void> {
    if (!isAbsent && ((await this.#loader.cache(name, call)) !== undefined || this.#table.hasRows)) return;
    if (!(await this.#answer(this.#table.hasValue(name), call))) return;
    await forget(this.#scope, name, false, call);
    await this.#loader.cache(name, call);
  }

  /** A query may take as long as a load. */
  #answer<T>(query: Promise<T>, call: CallOptions | undefined): Promise<T> {
    return this.#scope.within(query, { ...call, timeout: call?.timeout ?? loadMsMax / 1_000 });
  }
}

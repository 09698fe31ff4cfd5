/** Adapts the callback of `update` to the rows of a table. */
import { types } from "node:util";
import type { Next } from "../updates/update-call.ts";
import type { Table } from "./options.ts";

/** Thrown instead of calling the callback with a row that should be loaded again. */
export const otherColumns: unique symbol = Symbol("otherColumns");

/** The result keeps the columns that `next` omits. With `isChecked`, it may throw {@link otherColumns}. */
export function merging<V>(table: Table<V>, name: string, next: Next<V>, isChecked: boolean): Next<V> {
  const merged: Next<V> = (before) => {
    if (isChecked && before !== undefined && !table.hasColumnsOf(before)) throw otherColumns;
    const merge = (value: V | undefined): V | undefined =>
      value === undefined ? undefined : table.merge(name, value, before);
    const result = next(before) as PromiseLike<V | undefined>;
    return typeof result?.then === "function" ? result.then(merge) : merge(result as V | undefined);
  };
  // Updates batch the callbacks that aren't async functions.
  return types.isAsyncFunction(next) ? async (before) => await merged(before) : merged;
}

/** The operations of a request, each made when it is needed: a request may name a hundred thousand keys. */
import type { Operation } from "../../cache/keyspace/operation.ts";

/** An array is one. */
export interface OperationList {
  readonly length: number;
  /** The same operation each time, though it may be another object. Undefined: there aren't so many. */
  at(i: number): Operation | undefined;
}

/** One for each key from the second argument on; with `step` 2 each has a value behind it. */
export function forEachKey(
  args: readonly Buffer[],
  make: (key: Buffer, value: Buffer) => Operation,
  step: 1 | 2 = 1,
): OperationList {
  const length = Math.floor((args.length - 1) / step);
  const at = (i: number): Operation | undefined =>
    i < length ? make(args[1 + i * step]!, args[2 + i * step]!) : undefined;
  return { length, at };
}

/** One list after the other. */
export function joined(lists: readonly OperationList[]): OperationList {
  let length = 0;
  for (const list of lists) length += list.length;
  // They are asked for in their order, nearly always.
  let [list, first] = [0, 0];
  const at = (i: number): Operation | undefined => {
    if (i < first) [list, first] = [0, 0];
    while (list < lists.length && i >= first + lists[list]!.length) first += lists[list++]!.length;
    return lists[list]?.at(i - first);
  };
  return { length, at };
}

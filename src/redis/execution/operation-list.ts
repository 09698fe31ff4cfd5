/** The operations of a request, created lazily because a request may name a hundred thousand keys. */
import type { Operation } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";

/** An array satisfies this interface. */
export interface OperationList<R extends Result = Result> {
  readonly length: number;
  /**
   * Returns an equal operation on each call, though not necessarily the same object. Undefined if `i` is out
   * of range.
   */
  at(i: number): Operation<R> | undefined;
}

/** One operation for each key after the command name. If `step` is 2, each key is followed by a value. */
export function forEachKey<R extends Result>(
  args: readonly Buffer[],
  make: (key: Buffer, value: Buffer) => Operation<R>,
  step: 1 | 2 = 1,
): OperationList<R> {
  const length = Math.floor((args.length - 1) / step);
  const at = (i: number): Operation<R> | undefined =>
    i < length ? make(args[1 + i * step]!, args[2 + i * step]!) : undefined;
  return { length, at };
}

/** Concatenates the lists. */
export function joined(lists: readonly OperationList[]): OperationList {
  let length = 0;
  for (const list of lists) length += list.length;
  // Remember the position, because access is nearly always sequential.
  let [list, first] = [0, 0];
  const at = (i: number): Operation | undefined => {
    if (i < first) {
      list = 0;
      first = 0;
    }
    while (list < lists.length && i >= first + lists[list]!.length) first += lists[list++]!.length;
    return lists[list]?.at(i - first);
  };
  return { length, at };
}

/**
 * Builds operations as a peer sends them, without field names. Tests that use it therefore check that the engine reads
 * each argument where released versions put it.
 */
import type { Code, Operation } from "../../../src/engine/keyspace/operation.ts";
import { deltaOf } from "../../../src/engine/operations/types/strings.ts";
import { keyOf, spanOf } from "../../../src/storage/span.ts";

export interface OperationArguments {
  readonly values?: readonly Uint8Array[];
  readonly numbers?: readonly number[];
  readonly flags?: number;
}

export function byPosition(
  code: Code,
  keys: readonly Uint8Array[],
  given: OperationArguments = {},
): Operation {
  const { values = [], numbers = [], flags = 0 } = given;
  return { code, keys: keys.map(keyOf), values: values.map(spanOf), numbers, flags };
}

/** The arguments of `add`. */
export function deltaByPosition(amount: bigint): OperationArguments {
  const { delta, largeDelta } = deltaOf(amount);
  return { numbers: [delta], values: largeDelta === undefined ? [] : [largeDelta as Buffer] };
}

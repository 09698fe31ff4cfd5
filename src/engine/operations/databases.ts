/** Builds the operations that cover one database. For database 0 they have the form that older releases know. */
import { Feature, supports } from "../../config/features.ts";
import { Invalidation } from "../../storage/invalidations.ts";
import { noBytes } from "../keyspace/limits.ts";
import { Code, type Operation, operation } from "../keyspace/operation.ts";

export const clearAll: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clear,
  values: [noBytes],
});

export function clearOf(database: number, featureLevel: number): Operation {
  if (database === 0 && !supports(featureLevel, Feature.databases)) return clearAll;
  return operation(Code.invalidate, [], { flags: Invalidation.clearDatabase, values: [Buffer.of(database)] });
}

/** The same clear, which watchers see even if the partition is empty. Needs `Feature.losslessWatches`. */
export function reported(clear: Operation): Operation {
  return { ...clear, values: [...clear.values, ...clearAll.values] };
}

export function sizeOf(database: number): Operation {
  return operation(Code.size, [], { values: database === 0 ? [] : [Buffer.of(database)] });
}

export function scanOf(
  database: number,
  cursor: number,
  count: number,
  pattern: Buffer = noBytes,
  type?: number,
): Operation {
  const values = [pattern];
  if (type !== undefined || database !== 0) values.push(type === undefined ? noBytes : Buffer.of(type));
  if (database !== 0) values.push(Buffer.of(database));
  return operation(Code.scan, [], { numbers: [cursor, count], values });
}

/** As {@link scanOf}, for entries in the given `State`s. Needs `Feature.scanByState`. */
export function scanOfStates(
  database: number,
  cursor: number,
  count: number,
  pattern: Buffer,
  states: number,
): Operation {
  const values = [pattern, noBytes, Buffer.of(database), Buffer.of(states)];
  return operation(Code.scan, [], { numbers: [cursor, count], values });
}

/** Makes a scan leave out unrestorable entries. Needs `Feature.unrestorableTag`. */
export function withoutUnrestorable({ numbers, values }: Operation): Operation {
  const padded = Array.from({ length: 5 }, (_, i) => values[i]?.buffer ?? noBytes);
  return operation(Code.scan, [], { numbers, values: padded });
}

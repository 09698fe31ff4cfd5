/** Builds the operations that cover one database. */
import { Invalidation } from "../../storage/invalidations.ts";
import { spanOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { noBytes } from "../keyspace/limits.ts";
import type { OperationOf } from "../keyspace/operation.ts";
import { Code, type Operation, operation } from "../keyspace/operation.ts";

export const clearAll: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clear,
  name: noBytes,
});

export function clearOf(database: number): Operation {
  return operation(Code.invalidate, [], { flags: Invalidation.clearDatabase, name: Buffer.of(database) });
}

/** `rule` is a `ClearRule`. */
export function clearByRule(
  rule: number,
  name: Buffer = noBytes,
  flags: Invalidation = Invalidation.clearCached,
): Operation {
  return operation(Code.invalidate, [], { flags, name, isReported: noBytes, rule: Buffer.of(rule) });
}

/** The same clear, which watchers see even if the partition is empty. */
export function reported({ flags, values }: Operation): Operation {
  const [name, rule] = [values[At.invalidate.name]!, values[At.invalidate.rule]];
  return operation(Code.invalidate, [], { flags, name, isReported: noBytes, rule });
}

export function sizeOf(database: number): OperationOf<"size"> {
  return operation(Code.size, [], { database: database === 0 ? undefined : Buffer.of(database) });
}

export function scanOf(
  database: number,
  cursor: number,
  count: number,
  pattern: Buffer = noBytes,
  type?: number,
): OperationOf<"scan"> {
  const anyType = database === 0 ? undefined : noBytes;
  return operation(Code.scan, [], {
    cursor,
    count,
    pattern,
    type: type === undefined ? anyType : Buffer.of(type),
    database: database === 0 ? undefined : Buffer.of(database),
  });
}

/** As {@link scanOf}, for entries in the given `State`s. */
export function scanOfStates(
  database: number,
  cursor: number,
  count: number,
  pattern: Buffer,
  states: number,
): OperationOf<"scan"> {
  return operation(Code.scan, [], {
    cursor,
    count,
    pattern,
    type: noBytes,
    database: Buffer.of(database),
    states: Buffer.of(states),
  });
}

/** Makes a scan leave out unrestorable entries. */
export function withoutUnrestorable(scan: OperationOf<"scan">): OperationOf<"scan"> {
  const length = At.scan.hidesUnrestorable + 1;
  return { ...scan, values: Array.from({ length }, (_, i) => scan.values[i] ?? spanOf(noBytes)) };
}

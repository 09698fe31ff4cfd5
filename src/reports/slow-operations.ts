/** Describes requests of the library and the HTTP API for the slow log. */

import { atomicBatchCode, Code, type Request } from "../engine/keyspace/operation.ts";
import { isExistenceCheck } from "../engine/operations/types/entries.ts";
import { withoutWindow } from "../engine/operations/windows.ts";
import { clearingDatabaseOf, shownKey } from "../storage/databases.ts";
import type { Span } from "../storage/span.ts";
import { apis, type Via } from "../telemetry/metrics/operations.ts";
import type { SlowOperation } from "../telemetry/slow-log.ts";

/**
 * Display names by operation code. If a library method is named differently from its operation, the method's
 * name is used.
 */
const names: ReadonlyMap<number, string> = new Map<number, string>([
  ...Object.entries(Code).map(([name, code]): [number, string] => [code, name]),
  [Code.find, "get"],
  [Code.nearFind, "get"],
  [Code.entry, "get"],
  [Code.put, "set"],
  [Code.load, "getOrSet"],
  [Code.takeTurn, "update"],
  [Code.putInTurn, "update"],
  [Code.putUnsaved, "set"],
  [Code.addUnsaved, "increment"],
  [Code.add, "increment"],
  [Code.countCalls, "rateLimit"],
  [Code.countAllowed, "rateLimit"],
  [Code.exists, "has"],
]);

function nameOf(request: Request): string {
  if (isExistenceCheck(request)) return "has";
  return names.get(request.code) ?? "";
}

/** The other parts of an increment create its counter and set its expiry. */
function nameOfBatch(parts: readonly Request[]): string {
  const isIncrement = parts[0]?.code === Code.put && parts[1]?.code === Code.add;
  return isIncrement ? "increment" : [...new Set(parts.map(nameOf))].join("+");
}

export function slowOperationOf(given: Request, via: Via): SlowOperation {
  const request = withoutWindow(given);
  const command = request.code === atomicBatchCode ? nameOfBatch(request.parts) : nameOf(request);
  const { key, database = 0 } = slowKeyOf(request.keys[0]);
  return { interface: apis[via], command, database, key };
}

/** Splits a stored key into the client's key and its database number. */
export function slowKeyOf(stored: Span | undefined): { key: Buffer | undefined; database?: number } {
  if (stored === undefined) return { key: undefined };
  const bytes = Buffer.from(stored.bytes.buffer, stored.bytes.byteOffset + stored.from, stored.length);
  return { key: shownKey(bytes), database: clearingDatabaseOf(bytes) };
}

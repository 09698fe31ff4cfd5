/** Executes one request on a node and returns the result as plain values. */

import type { Request } from "../../../src/engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../../src/engine/results/result.ts";
import type { CacheService } from "../../../src/node/cache-service.ts";
import { Span } from "../../../src/storage/span.ts";
import type { Via } from "../../../src/telemetry/metrics/operations.ts";

/** A result in plain values: bytes as latin1, `OK` as a string. */
export type Plain = null | number | bigint | string | { readonly failure: string } | readonly Plain[];

export function plain(result: Result): Plain {
  if (result instanceof Span) return result.buffer.toString("latin1");
  if (Array.isArray(result)) return (result as readonly Result[]).map(plain);
  if (result === null || typeof result !== "object" || isFailure(result)) return result as Plain;
  return (result as { word: string }).word;
}

/** Rejects if the request fails. */
export function ask(
  node: Pick<CacheService, "execute">,
  request: Request,
  deadlineMs?: number,
  via?: Via,
): Promise<Plain> {
  return new Promise((resolve, reject) => {
    const done: Parameters<CacheService["execute"]>[1] = (error, result) =>
      error === undefined ? resolve(plain(result)) : reject(error);
    node.execute(request, done, deadlineMs, via);
  });
}

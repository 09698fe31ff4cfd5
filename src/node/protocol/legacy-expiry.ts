/**
 * For release 0.1.0, which exchanges expiry timestamps instead of TTLs (see `../keyspace/expiry.ts`). While a
 * 0.1.0 node may be a member, requests are rewritten into forms that mean the same to every release. The
 * choice doesn't depend on the receiver: a retry may reach another owner, which answers from the
 * deduplication record of the first attempt.
 */
import { At } from "../../engine/arguments/fields.ts";
import { expiryAt, ttlMsAt } from "../../engine/keyspace/expiry.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../engine/keyspace/result.ts";
import { asTime } from "../../engine/operations/types/keys.ts";

/** An equivalent request that sends and asks for timestamps only. */
export function toAbsoluteExpiry(request: Request, nowMs: number): Request {
  if (request.code === atomicBatchCode)
    return { ...request, parts: request.parts.map((part) => rewrite(part, nowMs)) };
  if (request.code !== Code.entry) return rewrite(request, nowMs);
  return atomicBatchOf([
    { ...request, code: Code.get },
    { ...request, code: Code.expiry, flags: asTime },
  ]);
}

function withTimestamp(operation: Operation, at: number, nowMs: number): Operation {
  const { numbers } = operation;
  return { ...operation, numbers: numbers.toSpliced(at, 1, expiryAt(numbers[at] ?? 0, nowMs)) };
}

function rewrite(operation: Operation, nowMs: number): Operation {
  switch (operation.code) {
    case Code.set:
      return withTimestamp(operation, At.set.expiry, nowMs);
    case Code.compareAndSet:
      return withTimestamp(operation, At.compareAndSet.expiry, nowMs);
    case Code.expire:
      return withTimestamp(operation, At.expire.expiry, nowMs);
    case Code.getExpire:
      return withTimestamp(operation, At.getExpire.expiry, nowMs);
    case Code.expiry:
      return { ...operation, flags: asTime };
    default:
      return operation;
  }
}

/** The result of `request`, given the result of its {@link toAbsoluteExpiry} form. */
export function fromAbsoluteExpiry(request: Request, result: Result, nowMs: number): Result {
  if (request.code === atomicBatchCode) {
    return (result as Result[]).map((part, i) => fromAbsoluteExpiry(request.parts[i]!, part, nowMs));
  }
  if (request.code === Code.entry) {
    const [value, expiresAtMs] = result as [Result, number];
    return value === null || isFailure(value) ? value : [value, ttlMsAt(Math.max(expiresAtMs, 0), nowMs)];
  }
  const asksForTtl = request.code === Code.expiry && request.flags !== asTime;
  return asksForTtl && typeof result === "number" && result > 0 ? ttlMsAt(result, nowMs) : result;
}

/**
 * The requests for slot locks: see `docs/contributing/internals/transactions.md`. Each is an atomic batch for one partition,
 * whose first operation names the lock. For its holder, a lock is in one of three states:
 *
 * - **requested:** {@link lockOf} has been sent, and the lock's token is {@link notGranted}. The holder may only repeat
 *   the request, or cancel it with {@link unlockOf}.
 * - **held:** the owner has replied with a token. {@link underLock} executes operations and renews the lock, and `lockOf`
 *   extends it to more slots.
 * - **ended:** the holder has sent `unlockOf`, the lease has run out, or the partition has a new owner. In the last two
 *   cases, the holder finds out only when a request is {@link refused}.
 *
 * The first result of each batch is the owner's answer:
 *
 * | Request | Answer |
 * |---|---|
 * | `lockOf` | The token, or `refused` |
 * | `unlockOf` | {@link accepted} |
 * | `underLock` | `accepted`, followed by the operations' results; or `refused` or a {@link Declined} reason alone |
 * | `underLock` with `TokenFlag.readClock` | A time, or `refused` |
 */

import { invariant } from "../../base/invariant.ts";
import { At } from "../../engine/arguments/fields.ts";
import type { ResultOf } from "../../engine/keyspace/operation.ts";
import {
  type AtomicBatch,
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import type { Result } from "../../engine/results/result.ts";
import { slotCount, slotOf } from "../../ring/partition-map/slots.ts";

/** A special slot number that means all slots of the partition. */
export const allSlots: number = slotCount;

/** What a lock request does if it can't be granted at once. */
export const LockMode = {
  /** The owner refuses the request. */
  try: 0,
  /** The request waits for other holders, but not for a handover, because its sender holds other locks. */
  queue: 1,
  /** The request waits for other holders, and for a handover. */
  wait: 2,
} as const;
export type LockMode = (typeof LockMode)[keyof typeof LockMode];

/** Added to the {@link LockMode} if the holder only reads, so that other transactions may read too. */
export const sharedFlag = 4;

export function modeOf({ flags }: Operation): LockMode {
  return (flags & ~sharedFlag) as LockMode;
}

/** The lock was not granted, or has ended. Nothing was executed. */
export const refused = 0;
export const accepted = 1;
/** The token of a lock that has only been requested. An owner's tokens are positive. */
export const notGranted = 0;

/** Why the owner has executed nothing, although the lock is still held. Only requests with {@link TokenOptions} are declined. */
export const Declined = {
  /** Another transaction holds a slot that the lock doesn't cover yet. */
  conflict: 2,
  /** A script has seen the transaction's time, or a later one, on one of the slots. */
  staleTime: 3,
  /** The owner has no memory to undo more changes. */
  undoFull: 4,
  /** The write is speculative, and might be too large to undo. */
  irreversible: 5,
} as const;

/** A *renewal* is an {@link underLock} request without operations. */
export const TokenFlag = {
  /** For a long script: the lock is extended to the request's slots if they are free, and a write is declined if the undo log is nearly full. */
  long: 1,
  /** The result doesn't wait for replicas and near caches. */
  commitLater: 8,
  /** The transaction may have to be rerun, so the write is declined unless it can be undone. */
  speculative: 16,
  /** Only in a renewal: the result waits for replicas and near caches. */
  commit: 2,
  /** Only in a renewal: the result is the earliest time that a script may see on the lock's slots. */
  readClock: 4,
} as const;

/** The `options` of `token` and `unlock`: u8 flags, then the time as f64. */
export interface TokenOptions {
  readonly flags: number;
  /** What TIME has replied to the transaction's scripts, in microseconds since 1970; 0: it wasn't called. */
  readonly timeMicros: number;
}

export const noOptions: TokenOptions = { flags: 0, timeMicros: 0 };

export function optionsIn({ code, values }: Operation): TokenOptions {
  const encoded = values[code === Code.token ? At.token.options : At.unlock.options]?.buffer;
  return encoded === undefined ? noOptions : { flags: encoded[0]!, timeMicros: encoded.readDoubleBE(1) };
}

function encodeOptions({ flags, timeMicros }: TokenOptions): Buffer | undefined {
  if (flags === 0 && timeMicros === 0) return undefined;
  const encoded = Buffer.allocUnsafe(9);
  encoded.writeDoubleBE(timeMicros, encoded.writeUInt8(flags));
  return encoded;
}

/** The lease of a lock whose holder is no longer a member. After a graceful leave, the holder may still be finishing commands. */
export const departedLeaseMs = 200;

export interface LockId {
  readonly partition: number;
  /** The holder's incarnation, a slash and a number. It identifies retries and cancels requests in flight. */
  readonly name: Buffer;
  /**
   * Issued by the owner, so that a lock that was granted again under the same name is not mistaken for the old
   * one. Until then, it is {@link notGranted}.
   */
  readonly token: number;
}

/** The incarnation in a {@link LockId.name}. */
export function holderOf(name: string): string {
  return name.slice(0, name.lastIndexOf("/"));
}

/** Requests the lock or, if it is already held, extends it to these slots. `flags` has a {@link LockMode} and {@link sharedFlag}. */
export function lockOf(
  { partition, name }: LockId,
  slots: ReadonlySet<number>,
  flags: number,
  leaseMs: number,
): AtomicBatch {
  const encoded = Buffer.allocUnsafe(2 * slots.size);
  let at = 0;
  for (const slot of slots) at = encoded.writeUInt16BE(slot, at);
  return atomicBatchOf([operation(Code.lock, [], { flags, leaseMs, name, slots: encoded })], partition);
}

/** Decodes the slots of {@link lockOf}. */
export function slotsToLock({ values }: Operation): number[] {
  const encoded = values[At.lock.slots]!.buffer;
  return Array.from({ length: encoded.length / 2 }, (_, i) => encoded.readUInt16BE(2 * i));
}

/** Releases the lock, or cancels its request. `timeMicros` is the latest time that its scripts have seen, or 0. */
export function unlockOf({ partition, name }: LockId, timeMicros = 0): AtomicBatch {
  return atomicBatchOf(
    [operation(Code.unlock, [], { name, options: encodeOptions({ flags: 0, timeMicros }) })],
    partition,
  );
}

/** Executes the operations under a held lock, and renews the lock. */
export function underLock(
  { partition, name, token }: LockId,
  parts: readonly Operation[],
  options: TokenOptions = noOptions,
): AtomicBatch<readonly [answer: ResultOf<"token">, ...results: Result[]]> {
  invariant(token !== notGranted, "a request was sent under a lock that hasn't been granted");
  const first = operation(Code.token, [], { token, name, options: encodeOptions(options) });
  return atomicBatchOf([first, ...parts], partition);
}

/** The leading `lock`, `unlock` or `token` operation, if there is one. */
export function lockOperationOf(request: Request): Operation | undefined {
  const first = request.code === atomicBatchCode ? request.parts[0] : undefined;
  return first !== undefined && first.code >= Code.lock && first.code <= Code.token ? first : undefined;
}

/** The operations that touch no entry. Any other operation without a key covers its whole partition. */
const markers: ReadonlySet<Code> = new Set([
  Code.limit,
  Code.token,
  Code.rollback,
  Code.atomic,
  Code.openWindow,
]);

/** The slots that the request can read or write. */
export function slotsOf(request: Request): number[] {
  const slots: number[] = [];
  for (const { code, keys } of partsOf(request)) {
    if (keys.length === 0 && !markers.has(code)) return [allSlots];
    for (const { bytes, from, to } of keys) slots.push(slotOf(bytes, from, to));
  }
  return slots;
}

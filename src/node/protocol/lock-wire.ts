/**
 * Encodes slot locks as requests. Each is an atomic batch whose first operation names the lock: see
 * `docs/contributing/internals/transactions.md`.
 */

import { At } from "../../engine/arguments/fields.ts";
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
import { slotCount, slotOf } from "../../ring/partition-map/slots.ts";

/** A special slot number that means all slots of the partition. */
export const allSlots: number = slotCount;

/** What a lock request does if it can't be granted at once. */
export const LockMode = {
  /** It is refused. */
  try: 0,
  /** It waits for other holders, but not for a handover, because its sender holds other locks. */
  queue: 1,
  /** It waits for both. */
  wait: 2,
} as const;
export type LockMode = (typeof LockMode)[keyof typeof LockMode];

/** A flag beside the {@link LockMode}: the holder only reads, so others may read too. It needs feature level 10. */
export const sharedFlag = 4;

export function modeOf({ flags }: Operation): LockMode {
  return (flags & ~sharedFlag) as LockMode;
}

/** The first result of a request whose lock was not granted, or has ended. Nothing was executed. */
export const refused = 0;

/** Other first results of a request with {@link TokenOptions}. Nothing was executed. */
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

export const TokenFlag = {
  /** The lock is extended to the request's slots if they are free. A write is declined if it might not be undone. */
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

/** The lease of a holder that is no longer a member. After a graceful leave it may still be finishing commands. */
export const departedLeaseMs = 200;

export interface LockId {
  readonly partition: number;
  /** The holder's incarnation, a slash and a number. It identifies retries and cancels requests in flight. */
  readonly name: Buffer;
  /**
   * Issued by the owner, so that a lock that was granted again is not mistaken for the old one. 0 until it is
   * granted.
   */
  readonly token: number;
}

export function holderOf(name: string): string {
  return name.slice(0, name.lastIndexOf("/"));
}

/** A lock request, whose result is the token. If the lock is already held, it is extended to these slots. `flags`: its mode and {@link sharedFlag}. */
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

export function slotsToLock({ values }: Operation): number[] {
  const encoded = values[At.lock.slots]!.buffer;
  return Array.from({ length: encoded.length / 2 }, (_, i) => encoded.readUInt16BE(2 * i));
}

export function unlockOf({ partition, name }: LockId, timeMicros = 0): AtomicBatch {
  return atomicBatchOf(
    [operation(Code.unlock, [], { name, options: encodeOptions({ flags: 0, timeMicros }) })],
    partition,
  );
}

/** Executes the operations under the lock, and renews it. Their results follow the token's. */
export function underLock(
  { partition, name, token }: LockId,
  parts: readonly Operation[],
  options: TokenOptions = noOptions,
): AtomicBatch {
  const first = operation(Code.token, [], { token, name, options: encodeOptions(options) });
  return atomicBatchOf([first, ...parts], partition);
}

/** The leading `lock`, `unlock` or `token` operation, if there is one. */
export function lockOperationOf(request: Request): Operation | undefined {
  const first = request.code === atomicBatchCode ? request.parts[0] : undefined;
  return first !== undefined && first.code >= Code.lock && first.code <= Code.token ? first : undefined;
}

/** Every other operation without a key covers its whole partition. */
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

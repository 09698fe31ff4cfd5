/**
 * The wire format of messages to a sponsor. Integers are big-endian. Notes are rare, and therefore JSON.
 *
 *     renewal  u32 the version of the sponsor's notes that the reader has applied
 *     grant    u16 milliseconds, or 0 for a refusal; the pending notes, if there are any
 *     note     an {@link AddressedNote}; the reply is u16 the milliseconds left on the reader's lease
 */

/** What a reader must stop using before it extends its lease. */
export interface Note {
  /** Sessions whose confirmations are void, up to that of the numbered request. */
  readonly sessions: readonly (readonly [session: number, request: number])[];
  /** Partitions whose near-cache entries and replica are no longer valid for reads. */
  readonly partitions: readonly number[];
}

export interface AddressedNote extends Note {
  /** The reader's incarnation. */
  readonly reader: string;
}

export interface Grant {
  readonly leaseMs: number;
  /** All unconfirmed notes, merged. */
  readonly notes?: (Note & { readonly version: number }) | undefined;
}

export function encodeRenewal(appliedVersion: number): Buffer {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32BE(appliedVersion);
  return bytes;
}

export function decodeRenewal(bytes: Buffer): number {
  return bytes.readUInt32BE(0);
}

export function encodeGrant({ leaseMs, notes }: Grant): Buffer {
  const bytes = Buffer.allocUnsafe(2);
  bytes.writeUInt16BE(leaseMs);
  return notes === undefined ? bytes : Buffer.concat([bytes, Buffer.from(JSON.stringify(notes))]);
}

export function decodeGrant(bytes: Buffer): Grant {
  const notes = bytes.length === 2 ? undefined : JSON.parse(bytes.toString("utf8", 2));
  return { leaseMs: bytes.readUInt16BE(0), notes };
}

export function encodeNote(note: AddressedNote): Buffer {
  return Buffer.from(JSON.stringify(note));
}

export function decodeNote(bytes: Buffer): AddressedNote {
  return JSON.parse(bytes.toString("utf8"));
}

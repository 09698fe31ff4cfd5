/**
 * The wire format of reservations. Integers are big-endian.
 *
 *     request  records
 *     record   u32 ID, u16 count, entries; without entries, it releases the reservation
 *     entry    u16 slot and {@link Has}; with `key`: u32 length, key
 *     reply    per record: u16 number of entries granted, counted from the first; u16 number of values; values
 *     value    of the next entry's key, as `putResult` writes it
 */
import { putUint16, putUint32, uint16At, uint32At } from "../../base/big-endian.ts";
import { slotCount } from "../../ring/partition-map/slots.ts";
import { copyBytes, Key } from "../../storage/span.ts";

const recordHeaderBytes = 6;
const Has = { write: 0x8000, key: 0x4000 } as const;

export interface Entry {
  readonly slot: number;
  readonly isWrite: boolean;
  /** The key of a GET. Its value counts towards the reservation's size limit, and may come with the grant. */
  readonly getKey: Key | undefined;
}

export interface ReservationRecord {
  readonly id: number;
  readonly entries: readonly Entry[];
}

export function recordSizeBytes({ entries }: ReservationRecord): number {
  let sizeBytes = recordHeaderBytes;
  for (const { getKey } of entries) sizeBytes += getKey === undefined ? 2 : 6 + getKey.length;
  return sizeBytes;
}

/** `sizeBytes` is the sum of the records' sizes. */
export function encodeRecords(records: readonly ReservationRecord[], sizeBytes: number): Buffer {
  const bytes = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  for (const { id, entries } of records) {
    at = putUint16(bytes, putUint32(bytes, at, id), entries.length);
    for (const { slot, isWrite, getKey: key } of entries) {
      at = putUint16(bytes, at, slot | (isWrite ? Has.write : 0) | (key === undefined ? 0 : Has.key));
      if (key === undefined) continue;
      copyBytes(key.bytes, key.from, key.to, bytes, putUint32(bytes, at, key.length));
      at += 4 + key.length;
    }
  }
  return bytes;
}

/** Keys are views of `bytes`. */
export function decodeRecords(bytes: Buffer): ReservationRecord[] {
  const records: ReservationRecord[] = [];
  for (let at = 0; at < bytes.length;) {
    const entries = new Array<Entry>(uint16At(bytes, at + 4));
    records.push({ id: uint32At(bytes, at), entries });
    at += recordHeaderBytes;
    for (let i = 0; i < entries.length; i++) {
      const word = uint16At(bytes, at);
      const keyEnd = (word & Has.key) === 0 ? 0 : at + 6 + uint32At(bytes, at + 2);
      const getKey = keyEnd === 0 ? undefined : new Key().of(bytes, at + 6, keyEnd);
      entries[i] = { slot: word % slotCount, isWrite: (word & Has.write) !== 0, getKey };
      at = keyEnd || at + 2;
    }
  }
  return records;
}

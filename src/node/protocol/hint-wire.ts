/**
 * A *hint* tells an owner that one of its entries was read elsewhere: u16 partition, and i32 hash of the key in that
 * partition's store.
 */
import { int32At, putUint16, putUint32, uint16At } from "../../base/big-endian.ts";

export const hintBytes = 6;

export function putHint(bytes: Buffer, at: number, partition: number, hash: number): number {
  return putUint32(bytes, putUint16(bytes, at, partition), hash);
}

export function readHints(bytes: Buffer, visit: (partition: number, hash: number) => void): void {
  for (let at = 0; at + hintBytes <= bytes.length; at += hintBytes)
    visit(uint16At(bytes, at), int32At(bytes, at + 2));
}

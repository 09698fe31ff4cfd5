/**
 * What a partition remembers so that a copy of before can be brought up to date by what has changed since: kept where nodes have disks. An entry
 * tells by its version whether it is new to such a copy; of one that was removed nothing is left to tell, so its key is noted.
 */

import type { Ancestor, Ancestry } from "./ancestry.ts";

/** Keys lie one behind the other in pieces of this size, or an eighth of all; the oldest piece goes first. */
const pieceBytesMax = 16 * 1024;
/** u48 number of the write, u32 length of the key, the key. */
const headerBytes = 10;

interface Piece {
  readonly bytes: Buffer;
  sizeBytes: number;
}

/** The keys that were removed lately, bounded in bytes. */
export class Removals {
  readonly #sizeBytesMax: number;
  readonly #pieceBytes: number;
  #pieces: Piece[] = [];
  #sizeBytes = 0;
  /** Every removal after this write is here. */
  #from: number;

  constructor(sizeBytesMax: number, from: number) {
    this.#sizeBytesMax = sizeBytesMax;
    this.#pieceBytes = Math.min(sizeBytesMax / 8, pieceBytesMax);
    this.#from = from;
  }

  add(lsn: number, key: Uint8Array): void {
    const sizeBytes = headerBytes + key.length;
    let piece = this.#pieces.at(-1);
    if (piece === undefined || piece.bytes.length - piece.sizeBytes < sizeBytes) {
      piece = { bytes: Buffer.allocUnsafeSlow(Math.max(this.#pieceBytes, sizeBytes)), sizeBytes: 0 };
      this.#pieces.push(piece);
      this.#sizeBytes += piece.bytes.length;
      while (this.#sizeBytes > this.#sizeBytesMax && this.#pieces.length > 0) this.#dropOldest();
      if (this.#pieces.length === 0) {
        this.#from = lsn;
        return;
      }
    }
    const { bytes } = piece;
    const at = bytes.writeUInt32BE(key.length, bytes.writeUIntBE(lsn, piece.sizeBytes, 6));
    bytes.set(key, at);
    piece.sizeBytes += sizeBytes;
  }

  /** Those after that write; undefined: some of them are forgotten. */
  after(lsn: number): Buffer[] | undefined {
    if (lsn < this.#from) return undefined;
    const keys: Buffer[] = [];
    for (const { bytes, sizeBytes } of this.#pieces) {
      for (let at = 0; at < sizeBytes; ) {
        const end = at + headerBytes + bytes.readUInt32BE(at + 6);
        if (bytes.readUIntBE(at, 6) > lsn) keys.push(bytes.subarray(at + headerBytes, end));
        at = end;
      }
    }
    return keys;
  }

  #dropOldest(): void {
    const { bytes, sizeBytes } = this.#pieces.shift()!;
    this.#sizeBytes -= bytes.length;
    for (let at = 0; at < sizeBytes; at += headerBytes + bytes.readUInt32BE(at + 6)) {
      this.#from = Math.max(this.#from, bytes.readUIntBE(at, 6));
    }
  }
}

/** Two copies of one lineage are the same up to every write that both know to be settled. */
export class History implements Ancestry {
  readonly lineage: string;
  readonly ancestors: readonly Ancestor[];
  readonly removals: Removals;

  constructor({ lineage, ancestors }: Ancestry, removals: Removals) {
    this.lineage = lineage;
    this.ancestors = ancestors;
    this.removals = removals;
  }
}

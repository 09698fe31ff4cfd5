/**
 * The state that a delta sync needs to update a stale replica. It is kept only if nodes have disks. An
 * entry's version shows whether the replica lacks it, but a removed entry leaves no trace, so its key is
 * logged.
 */

import type { Ancestor, Ancestry } from "./ancestry.ts";

/**
 * Keys are packed into chunks of this size, or an eighth of the limit if that is less. The oldest chunk is
 * dropped first.
 */
const chunkBytesMax = 16 * 1024;
/** Record format: u48 LSN, u32 key length, key. */
const headerBytes = 10;

interface Chunk {
  readonly bytes: Buffer;
  sizeBytes: number;
}

/** A log of recently removed keys, with a size limit in bytes. */
export class RemovedKeys {
  readonly #sizeBytesMax: number;
  readonly #chunkBytes: number;
  #chunks: Chunk[] = [];
  #sizeBytes = 0;
  /** The log contains every removal after this LSN. */
  #from: number;

  constructor(sizeBytesMax: number, from: number) {
    this.#sizeBytesMax = sizeBytesMax;
    this.#chunkBytes = Math.min(sizeBytesMax / 8, chunkBytesMax);
    this.#from = from;
  }

  add(lsn: number, key: Uint8Array): void {
    const sizeBytes = headerBytes + key.length;
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || chunk.bytes.length - chunk.sizeBytes < sizeBytes) {
      chunk = { bytes: Buffer.allocUnsafeSlow(Math.max(this.#chunkBytes, sizeBytes)), sizeBytes: 0 };
      this.#chunks.push(chunk);
      this.#sizeBytes += chunk.bytes.length;
      while (this.#sizeBytes > this.#sizeBytesMax && this.#chunks.length > 0) this.#dropOldest();
      if (this.#chunks.length === 0) {
        this.#from = lsn;
        return;
      }
    }
    const { bytes } = chunk;
    const at = bytes.writeUInt32BE(key.length, bytes.writeUIntBE(lsn, chunk.sizeBytes, 6));
    bytes.set(key, at);
    chunk.sizeBytes += sizeBytes;
  }

  /** The keys removed after `lsn`, or undefined if the log no longer reaches back that far. */
  after(lsn: number): Buffer[] | undefined {
    if (lsn < this.#from) return undefined;
    const keys: Buffer[] = [];
    for (const { bytes, sizeBytes } of this.#chunks) {
      for (let at = 0; at < sizeBytes;) {
        const end = at + headerBytes + bytes.readUInt32BE(at + 6);
        if (bytes.readUIntBE(at, 6) > lsn) keys.push(bytes.subarray(at + headerBytes, end));
        at = end;
      }
    }
    return keys;
  }

  #dropOldest(): void {
    const { bytes, sizeBytes } = this.#chunks.shift()!;
    this.#sizeBytes -= bytes.length;
    for (let at = 0; at < sizeBytes; at += headerBytes + bytes.readUInt32BE(at + 6)) {
      this.#from = Math.max(this.#from, bytes.readUIntBE(at, 6));
    }
  }
}

/** Two replicas with the same replication ID are identical up to the last write that both know is committed. */
export class History implements Ancestry {
  readonly replicationId: string;
  readonly ancestors: readonly Ancestor[];
  readonly removals: RemovedKeys;

  constructor({ replicationId, ancestors }: Ancestry, removals: RemovedKeys) {
    this.replicationId = replicationId;
    this.ancestors = ancestors;
    this.removals = removals;
  }
}

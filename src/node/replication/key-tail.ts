/** The keys of a replica's writes that aren't known to be committed, in order, in one reused buffer. */
import { noBytes } from "../../engine/keyspace/limits.ts";
import { copyBytes, type Key } from "../../storage/span.ts";

/** f64 LSN and u32 length, in front of each key. */
const headerBytes = 12;
const sizeBytesMin = 1_024;
/** A larger buffer is released when it is empty. */
const keptBytesMax = 16 * 1_024;
const noView = new DataView(new ArrayBuffer(0));

export class KeyTail {
  #bytes = noBytes;
  #view: DataView = noView;
  #from = 0;
  #to = 0;

  /** Returns copies of the keys. */
  get keys(): Buffer[] {
    const keys: Buffer[] = [];
    for (let at = this.#from; at < this.#to; at = this.#endOf(at)) {
      keys.push(Buffer.from(this.#bytes.subarray(at + headerBytes, this.#endOf(at))));
    }
    return keys;
  }

  add({ bytes, from, to }: Key, lsn: number): void {
    const sizeBytes = headerBytes + to - from;
    if (this.#to + sizeBytes > this.#bytes.length) this.#makeRoom(sizeBytes);
    this.#view.setFloat64(this.#to, lsn);
    this.#view.setUint32(this.#to + 8, to - from);
    copyBytes(bytes, from, to, this.#bytes, this.#to + headerBytes);
    this.#to += sizeBytes;
  }

  dropUpTo(lsn: number): void {
    while (this.#from < this.#to && this.#view.getFloat64(this.#from) <= lsn)
      this.#from = this.#endOf(this.#from);
    if (this.#from < this.#to) return;
    this.#from = 0;
    this.#to = 0;
    if (this.#bytes.length <= keptBytesMax) return;
    this.#bytes = noBytes;
    this.#view = noView;
  }

  #endOf(at: number): number {
    return at + headerBytes + this.#view.getUint32(at + 8);
  }

  #makeRoom(sizeBytes: number): void {
    const old = this.#bytes;
    const wantedBytes = 2 * (this.#to - this.#from + sizeBytes);
    if (wantedBytes > old.length) {
      this.#bytes = Buffer.allocUnsafeSlow(Math.max(wantedBytes, sizeBytesMin));
      this.#view = new DataView(this.#bytes.buffer);
    }
    copyBytes(old, this.#from, this.#to, this.#bytes, 0);
    this.#to -= this.#from;
    this.#from = 0;
  }
}

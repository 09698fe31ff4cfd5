/**
 * One file of a {@link file://./sim-disk.ts}, with the contents that processes see and the contents that
 * survive a power loss.
 */
import type { Random } from "../random.ts";

const sectorBytes = 512;

/** A growable buffer whose unwritten bytes are zero. */
class Content {
  bytes: Buffer = Buffer.alloc(0);
  sizeBytes = 0;

  write(bytes: Uint8Array, at: number): void {
    const end = at + bytes.length;
    if (end > this.bytes.length) {
      const larger = Buffer.alloc(Math.max(end, 2 * this.bytes.length, 4096));
      larger.set(this.bytes);
      this.bytes = larger;
    }
    this.bytes.set(bytes, at);
    this.sizeBytes = Math.max(this.sizeBytes, end);
  }

  truncate(sizeBytes: number): void {
    this.bytes.fill(0, sizeBytes);
    this.sizeBytes = sizeBytes;
  }

  /** One sector, truncated at the end of the file. */
  sector(number: number): Buffer {
    return this.bytes.subarray(number * sectorBytes, Math.min((number + 1) * sectorBytes, this.sizeBytes));
  }
}

export class SimFile {
  readonly #seen = new Content();
  readonly #kept = new Content();
  /** Sectors that the kernel has yet to write, each with the number of its last write. */
  readonly #dirty = new Map<number, number>();
  #writes = 0;

  get sizeBytes(): number {
    return this.#seen.sizeBytes;
  }

  /** Returns the number of bytes read. */
  read(bytes: Buffer, at: number): number {
    return this.#seen.bytes.copy(bytes, 0, at, Math.min(at + bytes.length, this.#seen.sizeBytes));
  }

  write(bytes: Uint8Array, at: number): void {
    if (bytes.length === 0) return;
    this.#seen.write(bytes, at);
    this.#writes++;
    const last = Math.floor((at + bytes.length - 1) / sectorBytes);
    for (let sector = Math.floor(at / sectorBytes); sector <= last; sector++) {
      this.#dirty.set(sector, this.#writes);
    }
  }

  /**
   * Starts a sync. The returned function completes it, writing `share` of the sectors that were dirty at the
   * start. Like the kernel, it marks them clean even if they weren't written.
   */
  beginSync(): (share: number, random?: Random) => void {
    const sectors = [...this.#dirty].map(([number, write]) => ({
      number,
      write,
      bytes: Buffer.from(this.#seen.sector(number)),
    }));
    const { sizeBytes } = this;
    return (share, random) => {
      for (const { number, write, bytes } of sectors) {
        if (random?.chance(share) ?? true) this.#kept.write(bytes, number * sectorBytes);
        if (this.#dirty.get(number) === write) this.#dirty.delete(number);
      }
      if (share === 1) this.#kept.sizeBytes = Math.max(this.#kept.sizeBytes, sizeBytes);
    };
  }

  /** Keeps each unsynced sector with probability `share`. The others are lost or torn. */
  cutPower(random: Random, share: number): void {
    const kept = this.#kept;
    const sizeBytes = random.chance(share) ? this.#seen.sizeBytes : kept.sizeBytes;
    for (const number of this.#dirty.keys()) {
      const sector = this.#seen.sector(number);
      if (random.chance(share)) kept.write(sector, number * sectorBytes);
      else if (random.chance(0.2))
        kept.write(sector.subarray(0, random.integer(0, sector.length)), number * sectorBytes);
    }
    // The size persists independently of the data: a file may grow without its new contents, or lose them by
    // not growing.
    kept.truncate(sizeBytes);
    this.#dirty.clear();
    this.#seen.truncate(0);
    this.#seen.write(kept.bytes.subarray(0, sizeBytes), 0);
  }

  /** Flips a bit in the durable contents. Returns false if they are empty. */
  rot(random: Random): boolean {
    if (this.#kept.sizeBytes === 0) return false;
    const at = random.integer(0, this.#kept.sizeBytes - 1);
    const mask = 1 << random.integer(0, 7);
    for (const { bytes, sizeBytes } of [this.#kept, this.#seen]) if (at < sizeBytes) bytes[at]! ^= mask;
    return true;
  }
}

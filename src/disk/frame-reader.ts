/** Reads a file's frames through a fixed-size window, which bounds its memory. Corrupt content never makes it throw. */
import type { DiskFile } from "./disk.ts";
import {
  type Chain,
  type Frame,
  follows,
  frameAt,
  frameBytesMax,
  frameBytesOf,
  headerBytes,
} from "./frames.ts";

const windowBytes = 2 * frameBytesMax;
/** The amount of data lost to one read error. */
const blockBytes = 4096;

export class FrameReader {
  readonly #file: Pick<DiskFile, "read">;
  readonly #mark: number;
  readonly #window: Buffer;
  #sizeBytes: number;
  /** The window's start and end offsets in the file. */
  #from = 0;
  #to = 0;

  /** `sizeBytes` is the file's size. */
  constructor(file: Pick<DiskFile, "read">, sizeBytes: number, mark: number) {
    this.#file = file;
    this.#sizeBytes = sizeBytes;
    this.#mark = mark;
    this.#window = Buffer.allocUnsafe(Math.min(windowBytes, sizeBytes));
  }

  /**
   * Visits the frames from offset `at` while each continues the chain. Returns the offset at which it
   * stopped. Bodies are views, valid only during the call.
   */
  async follow(at: number, chain: Chain, visit: (frame: Frame) => void): Promise<number> {
    let next = at;
    while (await this.#load(next)) {
      while (this.#covers(next)) {
        const frame = this.#frameAt(next);
        if (frame === undefined || !follows(chain, frame)) return next;
        next += frame.sizeBytes;
        visit(frame);
      }
    }
    return next;
  }

  /** Classifies the bytes after the point where {@link follow} stopped: none, a partial frame, or anything else. */
  restAt(at: number): "nothing" | "part" | "other" {
    if (this.#to !== this.#sizeBytes) return "other";
    const leftBytes = this.#to - at;
    if (leftBytes === 0) return "nothing";
    const isPart =
      leftBytes < headerBytes || leftBytes < frameBytesOf(this.#window.readUIntBE(at - this.#from + 13, 3));
    return isPart ? "part" : "other";
  }

  /** Finds the first frame with a valid checksum at or after `at`, which must be a multiple of 8. */
  async find(at: number): Promise<{ readonly at: number; readonly frame: Frame } | undefined> {
    let next = at;
    while (await this.#load(next)) {
      for (; this.#covers(next); next += 8) {
        const frame = this.#frameAt(next);
        if (frame !== undefined) return { at: next, frame };
      }
    }
    return undefined;
  }

  #frameAt(at: number): Frame | undefined {
    return frameAt(this.#window, at - this.#from, this.#to - this.#from, this.#mark);
  }

  /** Whether any frame starting at `at` would lie entirely in the window. */
  #covers(at: number): boolean {
    return this.#to === this.#sizeBytes ? at < this.#to : at + frameBytesMax <= this.#to;
  }

  /** Moves the window to cover a frame at `at`. Returns false at the end of the file. */
  async #load(at: number): Promise<boolean> {
    if (at >= this.#sizeBytes) return false;
    if (at >= this.#from && this.#covers(at)) return true;
    const kept = at >= this.#from && at < this.#to ? this.#to - at : 0;
    if (kept > 0) this.#window.copyWithin(0, at - this.#from, at - this.#from + kept);
    const rest = this.#window.subarray(kept, Math.min(this.#window.length, this.#sizeBytes - at));
    const have = await this.#file.read(rest, at + kept).catch(() => this.#readBlocks(rest, at + kept));
    this.#from = at;
    this.#to = at + kept + have;
    // The file is shorter than expected.
    if (have < rest.length) this.#sizeBytes = this.#to;
    return this.#to > at;
  }

  /** Reads block by block and zeroes unreadable blocks, so that they are handled like any other corruption. */
  async #readBlocks(bytes: Buffer, at: number): Promise<number> {
    for (let from = 0; from < bytes.length; from += blockBytes) {
      const block = bytes.subarray(from, from + blockBytes);
      await this.#file.read(block, at + from).catch(() => block.fill(0));
    }
    return bytes.length;
  }
}

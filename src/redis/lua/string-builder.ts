/** Builds a Lua string outside Lua's memory. It has a limit of its own, because one value can be encoded many times. */
import { copyBytes } from "../../storage/span.ts";
import { LimitExceeded, memoryBytesMax } from "./instance.ts";

/** Pushing the result takes twice its size. */
const sizeBytesMax = memoryBytesMax / 2;
const shortCharsMax = 32;

export class StringBuilder {
  length = 0;
  #buffer = Buffer.allocUnsafe(128);

  /** Valid until the next change. */
  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.length);
  }

  cleared(): this {
    this.length = 0;
    return this;
  }

  /** One character per byte. */
  add(text: string): void {
    const buffer = this.#reserve(text.length);
    if (text.length > shortCharsMax) this.length += buffer.write(text, this.length, "latin1");
    else for (let i = 0; i < text.length; i++) buffer[this.length++] = text.charCodeAt(i);
  }

  addUtf8(text: string): void {
    this.length += this.#reserve(3 * text.length).write(text, this.length);
  }

  addByte(byte: number): void {
    this.#reserve(1)[this.length++] = byte;
  }

  addBytes(bytes: Uint8Array, from = 0, to: number = bytes.length): void {
    copyBytes(bytes, from, to, this.#reserve(to - from), this.length);
    this.length += to - from;
  }

  #reserve(sizeBytes: number): Buffer {
    const neededBytes = this.length + sizeBytes;
    if (neededBytes <= this.#buffer.length) return this.#buffer;
    if (neededBytes > sizeBytesMax) throw new LimitExceeded("memory");
    const larger = Buffer.allocUnsafe(Math.min(Math.max(neededBytes, 2 * this.#buffer.length), sizeBytesMax));
    copyBytes(this.#buffer, 0, this.length, larger, 0);
    this.#buffer = larger;
    return larger;
  }
}

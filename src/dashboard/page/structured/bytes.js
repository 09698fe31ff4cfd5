// @ts-check
/** Reads the numbers and byte runs of V8's serialization format. */

/** Thrown by a read beyond the last byte. */
export class EndOfBytes extends Error {}

export class Bytes {
  #bytes;
  #at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.#bytes = bytes;
  }

  get left() {
    return this.#bytes.length - this.#at;
  }

  /** Consumes `length` bytes and returns them without copying. @param {number} length */
  take(length) {
    if (length > this.left) throw new EndOfBytes();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  byte() {
    return /** @type {number} */ (this.take(1)[0]);
  }

  /** The next tag, after any padding. It is not consumed. */
  peekTag() {
    while (this.#bytes[this.#at] === 0) this.#at++;
    const byte = this.#bytes[this.#at];
    if (byte === undefined) throw new EndOfBytes();
    return String.fromCharCode(byte);
  }

  tag() {
    const tag = this.peekTag();
    this.#at++;
    return tag;
  }

  /** Base 128, least significant group first. */
  varint() {
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.byte();
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value;
    }
    throw new RangeError("a number is too long");
  }

  double() {
    return viewOf(this.take(8)).getFloat64(0, true);
  }
}

/** @param {Uint8Array} bytes */
export function viewOf({ buffer, byteOffset, length }) {
  return new DataView(buffer, byteOffset, length);
}

/** Reads that other nodes ask for, many in one message: see {@link file://./routed-reads.ts}. */

import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { putUint32 } from "../../storage/big-endian.ts";
import { freeBuffer } from "../../storage/free-buffer.ts";
import { copyBytes, Span } from "../../storage/span.ts";
import { Code } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import type { Listener } from "../protocol/answers.ts";
import type { Batch } from "./batch.ts";
import { absent, elsewhere, readsMax } from "./routed-reads.ts";

/** Of an answer: what doesn't fit goes alone. */
const answerBytesMax = 1024 * 1024;

/** Answers the reads of other nodes. */
export function serveReads(ring: Ring, batch: Batch): void {
  const answer = new ReadAnswer();
  ring.peers.handle(PeerKind.reads, (request) => request.reply(answer.of(batch, request.payload)));
}

class ReadAnswer implements Listener {
  #buffer: Buffer = Buffer.allocUnsafeSlow(4 * 1024);
  #size = 0;
  /** A value was too large for an answer. No further one is read: each could be as large. */
  #isOver = false;

  /** Valid until the next one is made. */
  of(batch: Batch, reads: Buffer): Buffer {
    const count = reads.readUInt16BE(0);
    if (count > readsMax) throw new RangeError(`${count} reads in one message`);
    let at = 2;
    for (let i = 0; i < count; i++) {
      const from = at + 2;
      at = from + reads.readUInt16BE(at);
      batch.add(Code.get, reads, from, Math.min(at, reads.length));
    }
    batch.prepare();
    this.#size = 0;
    this.#isOver = false;
    for (let i = 0; i < count; i++) {
      const hasRoom = !this.#isOver && this.#size < answerBytesMax;
      if (hasRoom && batch.mayRead(i)) batch.submit(i, this, i);
      else this.#put(elsewhere);
    }
    // Held up, and it may serve no more: nobody is to see what was read. An answer that ends early says elsewhere.
    return this.#buffer.subarray(0, batch.end() ? this.#size : 0);
  }

  done(_number: number, result: Result): void {
    if (!(result instanceof Span)) {
      this.#put(result === null ? absent : elsewhere);
      return;
    }
    if (this.#size + result.length > answerBytesMax) {
      this.#isOver = true;
      this.#put(elsewhere);
      if (result.isOwn) freeBuffer(result.buffer);
      return;
    }
    this.#put(result.length, result.length);
    copyBytes(result.bytes, result.from, result.to, this.#buffer, this.#size);
    this.#size += result.length;
  }

  failed(): void {
    this.#put(elsewhere);
  }

  /** A code or a length, with room for so many bytes behind it. */
  #put(code: number, room = 0): void {
    const needed = this.#size + 4 + room;
    if (needed > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(2 * needed);
      larger.set(this.#buffer.subarray(0, this.#size));
      this.#buffer = larger;
    }
    putUint32(this.#buffer, this.#size, code);
    this.#size += 4;
  }
}

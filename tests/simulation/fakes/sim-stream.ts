/** One end of a simulated TCP connection, including the kernel's buffering and flow control. */
import type { ByteStream, CloseReason, StreamHandlers } from "../../../src/peers/transport.ts";
import type { SimNode } from "./sim-runtime.ts";

/** The most bytes that can be sent but not yet read: both kernels' buffers combined. */
const windowBytes = 256 * 1024;

export const closedCleanly: CloseReason = { refused: false, error: undefined };

export function failure(code: string, refused = false): CloseReason {
  return { refused, error: Object.assign(new Error(code), { code }) };
}

/** The network operations that a stream uses. */
export interface Wire {
  /** Splits the bytes into chunks, in order. Takes ownership of the buffer. */
  cut(bytes: Buffer): Buffer[];
  /** Runs `arrive` at the other end once `sizeBytes` have travelled there, after all that this end sent before. */
  carry(from: SimStream, sizeBytes: number, arrive: (other: SimStream) => void): void;
  /** The stream has closed. What it has sent still arrives. */
  forget(stream: SimStream): void;
}

/** Bytes that were written but not yet sent. */
interface Pending {
  bytes: Buffer;
  /** Set on the last part of a write. Called once the kernel has taken that part. */
  written: (() => void) | undefined;
}

/** One end of a stream. What it sends goes through {@link Wire.carry}, which keeps the order. */
export class SimStream implements ByteStream {
  readonly node: SimNode;
  readonly remoteHost: string;
  readonly remote: string;
  readonly #network: Wire;
  handlers: StreamHandlers | undefined;
  /** The other end; absent until the connection's first packet has reached it. */
  other: SimStream | undefined;
  queuedBytes = 0;
  #pending: Pending[] = [];
  #inWindowBytes = 0;
  #pumping = false;
  #open = false;
  #ending = false;
  #finSent = false;
  #finReceived = false;
  #closed = false;
  /** The arrival time of the last chunk sent. The next one can't arrive earlier. */
  arrivesAtMs = 0;
  /** The number of chunks sent, and the serial number up to which undelivered ones are lost. */
  sent = 0;
  lostUpTo = 0;
  /** Chunks waiting for a cut to heal, in order. */
  readonly stuck: (() => void)[] = [];

  constructor(network: Wire, node: SimNode, remoteHost: string, port: number) {
    this.#network = network;
    this.node = node;
    this.remoteHost = remoteHost;
    this.remote = `${remoteHost}:${port}`;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  write(parts: readonly Buffer[], written?: () => void): void {
    if (this.#closed || this.#ending) return;
    for (const bytes of parts) {
      this.queuedBytes += bytes.length;
      this.#pending.push({ bytes, written: undefined });
    }
    this.#pending[this.#pending.length - 1]!.written = written;
    this.pump();
  }

  /** Ticks take no simulated time, so a reader never needs more than one to process its input. */
  pause(): void {}

  resume(): void {}

  end(): void {
    if (this.#closed || this.#ending) return;
    this.#ending = true;
    this.pump();
  }

  destroy(): void {
    if (this.#closed) return;
    this.sendClose(failure("ECONNRESET"));
    this.close(closedCleanly);
  }

  /** Called when the TCP handshake has completed. */
  opened(): void {
    this.#open = true;
    this.pump();
  }

  /**
   * Sends all queued bytes together at the end of this tick, if the stream is open and the window has room.
   */
  pump(): void {
    if (this.#pumping || this.#closed || !this.#open) return;
    this.#pumping = true;
    this.node.atTickEnd(() => {
      this.#pumping = false;
      if (!this.#closed) this.#send();
    });
  }

  #send(): void {
    const sizeBytes = Math.min(this.queuedBytes, windowBytes - this.#inWindowBytes);
    if (sizeBytes > 0) {
      this.queuedBytes -= sizeBytes;
      this.#inWindowBytes += sizeBytes;
      for (const chunk of this.#network.cut(this.#take(sizeBytes))) {
        this.#network.carry(this, chunk.length, (other) => {
          // The window opens when the process reads, not when its kernel has received.
          this.#inWindowBytes -= chunk.length;
          if (this.queuedBytes > 0) this.pump();
          other.handlers?.data(chunk);
        });
      }
    }
    if (this.queuedBytes > 0) return;
    if (this.#ending && !this.#finSent) {
      this.#finSent = true;
      this.#network.carry(this, 0, (other) => other.receiveFin());
      if (this.#finReceived) this.close(closedCleanly);
    }
  }

  /**
   * Copies the next bytes as late as a kernel may, which exposes a writer that reuses its buffer too early.
   */
  #take(sizeBytes: number): Buffer {
    const taken = Buffer.allocUnsafe(sizeBytes);
    let filled = 0;
    while (filled < sizeBytes) {
      const first = this.#pending[0]!;
      const part = first.bytes.subarray(0, sizeBytes - filled);
      taken.set(part, filled);
      filled += part.length;
      first.bytes = first.bytes.subarray(part.length);
      if (first.bytes.length > 0) break;
      this.#pending.shift();
      first.written?.();
    }
    return taken;
  }

  /** The other side has ended: this one sends what it still has, ends too, and then both are closed. */
  receiveFin(): void {
    this.#finReceived = true;
    if (this.#finSent) {
      this.close(closedCleanly);
      return;
    }
    this.#ending = true;
    this.pump();
  }

  /** Closes the other end after the data already in flight. */
  sendClose(reason: CloseReason): void {
    this.#network.carry(this, 0, (other) => other.close(reason));
  }

  close(reason: CloseReason): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#pending = [];
    this.queuedBytes = 0;
    this.#network.forget(this);
    this.node.after(0, () => this.handlers?.close(reason));
  }
}

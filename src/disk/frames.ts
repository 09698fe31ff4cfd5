/**
 * The frame format of the journal and checkpoints. All integers are big-endian.
 *
 *     u32 mark | u32 checksum of the rest | u32 checksum of the previous frame | u8 kind |
 *     u24 body length | f64 position | f64 durable | body | zero padding to a multiple of 8
 *
 * The mark is a random number chosen when the data folder is created, so frames from another disk, or
 * embedded in a user's value, aren't mistaken for this disk's. The position is the total size of all earlier
 * frames. A body that is too long for one frame continues in the next.
 */
import { crc32 } from "node:zlib";

export const FrameKind = {
  /** Partition writes, in the replication format. */
  writes: 1,
  /** The caller's metadata about a partition, replayed in order. */
  note: 2,
  /** u16 partition: it is on this disk from now on, starting empty. */
  begun: 3,
  /** u16 partition: its earlier data is obsolete. */
  dropped: 4,
  /** f64 position at which the journal ended when this process started. */
  opened: 5,
  /** The process shut down cleanly, with everything synced. */
  closed: 6,
  /** The frames of a checkpoint, in this order: see `checkpoint-file.ts`. */
  header: 7,
  dedupRecords: 8,
  image: 9,
  footer: 10,
  /** The first and last frames of a backup file: see `backup-file.ts`. */
  backup: 11,
  end: 12,
} as const;

export const headerBytes = 32;
/** Includes the header. */
export const frameBytesMax: number = 1024 * 1024;
export const bodyBytesMax: number = frameBytesMax - headerBytes;

const kindMask = 0x3f;
/**
 * Flags in the kind byte. `continues`: the body continues in the next frame. `isContinuation`: it continues the previous
 * frame's body.
 */
export const continues = 0x40;
export const isContinuation = 0x80;

/** The position and previous checksum that the next frame must have. */
export interface Chain {
  position: number;
  /** The previous frame's checksum. */
  checksum: number;
}

export interface Frame {
  /** A {@link FrameKind}. */
  readonly kind: number;
  readonly continues: boolean;
  readonly isContinuation: boolean;
  readonly position: number;
  /** Everything before this position was durable when the frame was written. */
  readonly durable: number;
  readonly checksum: number;
  /** The previous frame's checksum. */
  readonly previous: number;
  /** A view into the read buffer. */
  readonly body: Buffer;
  readonly sizeBytes: number;
}

export function frameBytesOf(length: number): number {
  return (headerBytes + length + 7) & ~7;
}

/** Parses the frame at `at`. Returns undefined unless it is valid and complete before `end`. */
export function frameAt(bytes: Buffer, at: number, end: number, mark: number): Frame | undefined {
  if (at + headerBytes > end || bytes.readUInt32BE(at) !== mark) return undefined;
  const length = bytes.readUIntBE(at + 13, 3);
  const sizeBytes = frameBytesOf(length);
  if (sizeBytes > frameBytesMax || at + sizeBytes > end) return undefined;
  const checksum = bytes.readUInt32BE(at + 4);
  if (crc32(bytes.subarray(at + 8, at + sizeBytes)) !== checksum) return undefined;
  const kind = bytes[at + 12]!;
  return {
    kind: kind & kindMask,
    continues: (kind & continues) !== 0,
    isContinuation: (kind & isContinuation) !== 0,
    position: bytes.readDoubleBE(at + 16),
    durable: bytes.readDoubleBE(at + 24),
    checksum,
    previous: bytes.readUInt32BE(at + 8),
    body: bytes.subarray(at + headerBytes, at + headerBytes + length),
    sizeBytes,
  };
}

/** Whether the frame is next in the chain. If so, advances the chain past it. */
export function follows(chain: Chain, frame: Frame): boolean {
  if (frame.position !== chain.position || frame.previous !== chain.checksum) return false;
  chain.position += frame.sizeBytes;
  chain.checksum = frame.checksum;
  return true;
}

/** A buffer of consecutive frames, built in place and written together. */
export class FrameSlab {
  readonly bytes: Buffer;
  /** Where the next byte of the open frame's body goes. */
  end = 0;
  /** The open frame's kind; 0 if none is open. */
  kind = 0;
  #from = 0;

  constructor(sizeBytes: number = frameBytesMax) {
    this.bytes = Buffer.allocUnsafeSlow(sizeBytes);
  }

  /** Where the open frame begins. */
  get from(): number {
    return this.#from;
  }

  /** Whether a frame with a body of `length` bytes fits. */
  hasRoom(length: number): boolean {
    return ((this.end + 7) & ~7) + frameBytesOf(length) <= this.bytes.length;
  }

  /** Closes the open frame and opens another. The caller must have checked that it fits. */
  open(kind: number): void {
    this.close();
    this.kind = kind;
    this.#from = this.end;
    this.end += headerBytes;
  }

  close(): void {
    if (this.kind === 0) return;
    const from = this.#from;
    const length = this.end - from - headerBytes;
    const end = from + frameBytesOf(length);
    this.bytes[from + 12] = this.kind;
    this.bytes.writeUIntBE(length, from + 13, 3);
    if (end > this.end) this.bytes.fill(0, this.end, end);
    this.end = end;
    this.kind = 0;
  }

  /** Closes the open frame, links all frames to the chain and advances it. Returns the bytes to write. */
  seal(chain: Chain, mark: number, durable: number): Buffer {
    this.close();
    const { bytes, end } = this;
    for (let at = 0; at < end;) {
      const next = at + frameBytesOf(bytes.readUIntBE(at + 13, 3));
      bytes.writeUInt32BE(mark, at);
      bytes.writeUInt32BE(chain.checksum, at + 8);
      bytes.writeDoubleBE(chain.position, at + 16);
      bytes.writeDoubleBE(durable, at + 24);
      chain.checksum = crc32(bytes.subarray(at + 8, next));
      bytes.writeUInt32BE(chain.checksum, at + 4);
      chain.position += next - at;
      at = next;
    }
    return bytes.subarray(0, end);
  }

  /** Empties the slab for reuse. */
  clear(): void {
    this.end = 0;
    this.kind = 0;
  }
}

/** Puts a body of any length into frames; `write` empties the slab whenever there is no room. */
export async function putBody(
  slab: FrameSlab,
  kind: number,
  body: Uint8Array,
  write: () => Promise<void>,
): Promise<void> {
  let from = 0;
  do {
    const part = body.subarray(from, from + bodyBytesMax);
    if (!slab.hasRoom(part.length)) await write();
    const isLast = from + part.length === body.length;
    slab.open(kind | (from === 0 ? 0 : isContinuation) | (isLast ? 0 : continues));
    slab.bytes.set(part, slab.end);
    slab.end += part.length;
    from += part.length;
  } while (from < body.length);
}

/** Reassembles bodies that span several frames. */
export class BodyAssembler {
  readonly #visit: (kind: number, position: number, body: Buffer) => void;
  #parts: Buffer[] = [];
  #position = 0;

  /** `position`: where the first frame of the body begins. The body is valid during the call. */
  constructor(visit: (kind: number, position: number, body: Buffer) => void) {
    this.#visit = visit;
  }

  add(frame: Frame): void {
    if (!frame.isContinuation) {
      this.#parts = [];
      this.#position = frame.position;
      if (!frame.continues) {
        this.#visit(frame.kind, frame.position, frame.body);
        return;
      }
      // Otherwise, skip a continuation whose first frame is missing.
    } else if (this.#parts.length === 0) return;
    this.#parts.push(Buffer.from(frame.body));
    if (frame.continues) return;
    const body = Buffer.concat(this.#parts);
    this.#parts = [];
    this.#visit(frame.kind, this.#position, body);
  }

  /** Discards a partial body, because the next frame doesn't follow the last one. */
  interrupt(): void {
    this.#parts = [];
  }
}

/** The wire format of one chunk of a partition export, as the owner sends it to the reader. */
import type { Origin } from "./origin.ts";

export interface Chunk {
  /** Identifies the export. The reader passes it back to get the next chunk. */
  readonly id: string;
  /**
   * The contents of `bytes`:
   * - `image`: entries, for `PartitionStore.apply`.
   * - `changes`: changes to entries that were already sent, for `applyRecords`.
   * - `failed`: the reason for the failure. The export must be restarted.
   */
  readonly kind: "image" | "changes" | "failed";
  readonly bytes: Buffer;
  /** Only in the last chunk. */
  readonly end?: ExportEnd;
  /** Only in the first chunk. */
  readonly begin?: ExportBegin;
}

export interface ExportBegin {
  /** The cluster's name. */
  readonly platform: string;
  readonly partitions: number;
  /** The partition's clock, by which its entries expire: milliseconds since 1970. */
  readonly nowMs: number;
}

export interface ExportEnd {
  /** The LSN of the last write that the export contains. */
  readonly lsn: number;
  readonly entries: number;
  readonly origin: Origin;
  /** The partition's `Keyspace.tokenEpoch`, under its name on the wire. */
  readonly born: number;
}

/** Format: u32 header length, the header as JSON, the payload. */
export function encodeChunk({ bytes, ...heading }: Chunk): Buffer {
  const text = Buffer.from(JSON.stringify(heading));
  const length = Buffer.allocUnsafe(4);
  length.writeUInt32BE(text.length);
  return Buffer.concat([length, text, bytes]);
}

/** Throws a RangeError or a SyntaxError if the chunk is malformed. */
export function decodeChunk(bytes: Buffer): Chunk {
  const end = 4 + bytes.readUInt32BE();
  return {
    ...(JSON.parse(bytes.toString("utf8", 4, end)) as Omit<Chunk, "bytes">),
    bytes: bytes.subarray(end),
  };
}

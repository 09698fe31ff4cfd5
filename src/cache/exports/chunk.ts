/** What is read out of a partition at a time, as its owner sends it to whoever asks. */
import type { Origin } from "./origin.ts";

export interface Chunk {
  /** Names what is being read out: to be given back for the next piece. */
  readonly id: string;
  /** `image`: entries, for `PartitionStore.apply`; `changes`: what has become of some, as `applyRecords` reads it; `failed`: `bytes` say why, and it has to begin anew. */
  readonly kind: "image" | "changes" | "failed";
  readonly bytes: Buffer;
  /** Of the last one. */
  readonly end?: ExportEnd;
  /** Of the first one. */
  readonly begin?: ExportBegin;
}

export interface ExportBegin {
  /** Of the cluster. */
  readonly platform: string;
  readonly partitions: number;
  /** The partition's clock, by which its entries expire: milliseconds since 1970. */
  readonly nowMs: number;
  /** Absent before 0.4.0. */
  readonly featureLevel?: number;
}

export interface ExportEnd {
  /** The number of the write after which the partition was like that. */
  readonly lsn: number;
  readonly entries: number;
  /** Absent before 0.4.0. */
  readonly origin?: Origin;
  /** See `Partition.born`. Absent before 0.4.0. */
  readonly born?: number | undefined;
}

/** u32 length of the heading, the heading as JSON, the bytes. */
export function encodePiece({ bytes, ...heading }: Chunk): Buffer {
  const text = Buffer.from(JSON.stringify(heading));
  const length = Buffer.allocUnsafe(4);
  length.writeUInt32BE(text.length);
  return Buffer.concat([length, text, bytes]);
}

/** Throws a RangeError or a SyntaxError if it isn't one. */
export function decodePiece(bytes: Buffer): Chunk {
  const end = 4 + bytes.readUInt32BE();
  return {
    ...(JSON.parse(bytes.toString("utf8", 4, end)) as Omit<Chunk, "bytes">),
    bytes: bytes.subarray(end),
  };
}

/** Reads a whole partition from the cluster into memory. */
import type { Runtime } from "../../base/runtime.ts";
import { decodePiece, type ExportBegin, type ExportEnd } from "../../cache/exports/chunk.ts";
import { ExportedPartition } from "../../cache/exports/exported-partition.ts";
import type { StoreMemory } from "../../storage/memory.ts";
import { type RetryPolicy, TransientError } from "./retry-policy.ts";

export interface PartitionSnapshot {
  readonly begin: ExportBegin;
  readonly end: ExportEnd;
  /** The caller clears it. */
  readonly exported: ExportedPartition;
}

export interface ReadOptions {
  readonly runtime: Runtime;
  readonly retries: RetryPolicy;
  readonly memory: StoreMemory;
}

export function readPartition(partition: number, options: ReadOptions): Promise<PartitionSnapshot> {
  return options.retries.until((url) => readOnce(url, partition, options));
}

async function readOnce(
  url: string,
  partition: number,
  { runtime, retries, memory }: ReadOptions,
): Promise<PartitionSnapshot> {
  const exported = new ExportedPartition(runtime, memory);
  let begin: ExportBegin | undefined;
  try {
    for (let id = ""; ; ) {
      const path = `/export?partition=${partition}${id === "" ? "" : `&id=${id}`}`;
      const piece = decodePiece(await retries.ask(url, path));
      if (piece.kind === "failed") {
        throw new TransientError(`Partition ${partition} can't be read: ${piece.bytes.toString("utf8")}.`, 1);
      }
      if (piece.begin !== undefined) {
        begin = piece.begin;
        exported.begin(begin);
      }
      if (exported.add(piece)) return { begin: begin!, end: piece.end!, exported };
      id = piece.id;
    }
  } catch (error) {
    exported.clear();
    throw error;
  }
}

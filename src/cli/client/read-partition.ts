/** Reads a whole partition from the cluster into memory. */
import type { Runtime } from "../../base/runtime.ts";
import { decodeChunk, type ExportBegin, type ExportEnd } from "../../node/backup/chunk.ts";
import { ExportedPartition } from "../../node/backup/exported-partition.ts";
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
  return options.retries.retry((url) => readOnce(url, partition, options));
}

async function readOnce(
  url: string,
  partition: number,
  { runtime, retries, memory }: ReadOptions,
): Promise<PartitionSnapshot> {
  const exported = new ExportedPartition(runtime, memory);
  let begin: ExportBegin | undefined;
  try {
    for (let id = ""; ;) {
      const path = `/export?partition=${partition}${id === "" ? "" : `&id=${id}`}`;
      const chunk = decodeChunk(await retries.post(url, path));
      if (chunk.kind === "failed") {
        throw new TransientError(`Partition ${partition} can't be read: ${chunk.bytes.toString("utf8")}.`, 1);
      }
      if (chunk.begin !== undefined) {
        begin = chunk.begin;
        exported.begin(begin);
      }
      if (exported.add(chunk)) return { begin: begin!, end: chunk.end!, exported };
      id = chunk.id;
    }
  } catch (error) {
    exported.clear();
    throw error;
  }
}

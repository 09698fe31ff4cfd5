/**
 * Finds entries that lose metadata when exported to Redis. The Redis port shows them as plain strings, so
 * this reads their flags from the stream that backups use, one chunk at a time.
 */

import { Entry } from "../../engine/keyspace/entry.ts";
import { isUnrestorable } from "../../engine/keyspace/reserved-tags.ts";
import { decodeChunk } from "../../node/backup/chunk.ts";
import { Flag, isCounter, serializerOf } from "../../storage/extension.ts";
import { seedBytes, seedOf } from "../../storage/hash.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { StoreMemory } from "../../storage/memory.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { CommandError } from "../args/command-error.ts";
import type { ClientContext } from "../client/client.ts";
import { RetryPolicy } from "../client/retry-policy.ts";

export interface LibraryEntry {
  /** As stored, with its database prefix. */
  readonly key: Buffer;
  readonly loss: string;
}

const entriesPerScan = 1_000;

/** Includes entries that have expired or were invalidated, but are not freed yet. */
export async function* libraryEntries(context: ClientContext): AsyncGenerator<LibraryEntry[]> {
  const { runtime, values } = context;
  const http = new RetryPolicy(context);
  const store = new PartitionStore({
    memory: new StoreMemory(),
    seed: seedOf(runtime.randomBytes(seedBytes)),
  });
  for (let partition = 0, partitions = 1; partition < partitions; partition++) {
    for (let query = ""; ;) {
      const chunk = decodeChunk(await http.post(values.url, `/export?partition=${partition}${query}`));
      if (chunk.kind === "failed")
        throw new CommandError(`Partition ${partition} can't be read: ${chunk.bytes}.`, 1);
      partitions = chunk.begin?.partitions ?? partitions;
      if (chunk.kind === "image") {
        store.apply(chunk.bytes);
        yield entriesOf(store);
        store.clear();
      }
      if (chunk.end !== undefined) break;
      query = `&id=${chunk.id}`;
    }
  }
}

function entriesOf(store: PartitionStore): LibraryEntry[] {
  const entries: LibraryEntry[] = [];
  for (let cursor = 0; cursor < cursorEnd;) {
    cursor = store.scan(cursor, entriesPerScan, -Infinity, (key, stored) => {
      const loss = lossOf(new Entry(stored));
      if (loss !== undefined) entries.push({ key: Buffer.from(key), loss });
      return true;
    });
  }
  return entries;
}

/** How an entry is evicted or compressed is a matter of the server, and no loss. */
function lossOf(entry: Entry): string | undefined {
  if ((entry.flags & Flag.collection) !== 0) return undefined;
  // SCAN doesn't list unrestorable entries, so they weren't copied.
  if (isUnrestorable(entry.flags, entry.raw)) return undefined;
  if ((entry.flags & Flag.pinned) !== 0 && !isCounter(entry.flags))
    return "a library lock becomes a plain string";
  if (serializerOf(entry.flags) !== 0) return "a serialized value becomes plain bytes";
  const { tags, staleMs, idleMs } = entry.extension;
  if (tags.length > 0 || staleMs > 0 || idleMs > 0)
    return "Redis has no tags, stale periods or sliding expiry";
  return undefined;
}

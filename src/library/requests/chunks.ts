/** Splits a call with many keys or tags, which limits the requests that it has in flight. */
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import type { UnsentRequests } from "../lifecycle/unsent-requests.ts";
import { throwIfAborted, unlessAborted } from "../options/calls.ts";

export interface ChunkOptions {
  /** Items per chunk. Default: as many as fit in one frame. */
  readonly size?: number;
  readonly signal?: AbortSignal | undefined;
  /** Given for writes: tracks the remaining chunks, so that they are sent even if the process exits. */
  readonly unsent?: UnsentRequests;
}

/** Processes the items one chunk at a time. The first chunk starts synchronously. */
export async function inChunks<Item>(
  items: Iterable<Item>,
  { size = batchOperationsMax, signal, unsent }: ChunkOptions,
  handle: (chunk: Item[]) => Promise<unknown>,
): Promise<void> {
  const chunks = chunksOf(items, size);
  const next = (): Promise<unknown> | undefined => {
    const { done, value: chunk } = chunks.next();
    if (done) return undefined;
    const handled = handle(chunk);
    throwIfAborted(signal);
    const work = signal === undefined ? handled : unlessAborted(handled, signal, "unknown");
    if (chunk.length < size) return work;
    return unsent === undefined ? work.then(next) : unsent.after(work, next);
  };
  throwIfAborted(signal);
  try {
    await next();
  } finally {
    chunks.return();
  }
}

function* chunksOf<Item>(items: Iterable<Item>, size: number): Generator<Item[], void> {
  let chunk: Item[] = [];
  for (const item of items) {
    if (chunk.push(item) < size) continue;
    yield chunk;
    chunk = [];
  }
  if (chunk.length > 0) yield chunk;
}

/** Splits a call with many keys or tags, which limits the requests that it has in flight. */
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import type { UnsentRequests } from "../lifecycle/unsent-requests.ts";
import { throwIfAborted, unlessAborted } from "../options/calls.ts";

export interface ChunkOptions<Item> {
  /** The share of a chunk that the item takes. Default: a chunk has as many items as a frame. */
  readonly shareOf?: (item: Item) => number;
  readonly signal?: AbortSignal | undefined;
  /** Given for writes: tracks the remaining chunks, so that they are sent even if the process exits. */
  readonly unsent?: UnsentRequests;
}

/** Processes the items one chunk at a time. The first chunk starts synchronously. */
export async function inChunks<Item>(
  items: Iterable<Item>,
  { shareOf = () => 1 / batchOperationsMax, signal, unsent }: ChunkOptions<Item>,
  handle: (chunk: Item[]) => Promise<unknown>,
): Promise<void> {
  const chunks = chunksOf(items, shareOf);
  const next = (): Promise<unknown> | undefined => {
    const { done: isLast, value: chunk } = chunks.next();
    if (chunk.length === 0) return undefined;
    const handled = handle(chunk);
    throwIfAborted(signal);
    const work = signal === undefined ? handled : unlessAborted(handled, signal, "unknown");
    if (isLast) return work;
    return unsent === undefined ? work.then(next) : unsent.after(work, next);
  };
  throwIfAborted(signal);
  try {
    await next();
  } finally {
    chunks.return([]);
  }
}

/** Yields the full chunks, and returns the rest. */
function* chunksOf<Item>(items: Iterable<Item>, shareOf: (item: Item) => number): Generator<Item[], Item[]> {
  let chunk: Item[] = [];
  let share = 0;
  for (const item of items) {
    chunk.push(item);
    share += shareOf(item);
    if (share < 1) continue;
    yield chunk;
    chunk = [];
    share = 0;
  }
  return chunk;
}

/** Replaces a key's value with a collection that comes page by page. */

import { Code, ofKey } from "../../../../engine/keyspace/operation.ts";
import { countOf } from "../../../../engine/keyspace/packed.ts";
import { putOf } from "../../../../engine/operations/types/entries.ts";
import { stageOf, swapOf } from "../../../../engine/operations/types/staging.ts";
import type { Span } from "../../../../storage/span.ts";
import { ask, ChunkWriter, checked, type Steps } from "../../../execution/steps.ts";
import type { Destination } from "./pages.ts";

/** Under the destination's lock. No page is empty, and each stays valid until `finish`. */
interface Replacement {
  add(page: Span): Steps;
  /** Requires at least one page. */
  finish(): Steps;
}

/** The key changes in the last write. A single page needs no staging, so each is held until the next one comes. */
export function replacementOf(destination: Destination): Replacement {
  const { key, type, notification, expiry = 0 } = destination;
  let held: Span | undefined;
  let count = 0;
  function* stage(page: Span): Steps {
    yield* ask(stageOf(key, type, count, page));
    count += countOf(type, page);
  }
  return {
    *add(page) {
      if (held !== undefined) yield* stage(held);
      held = page;
    },
    *finish() {
      if (count > 0) yield* stage(held!);
      const write =
        count > 0 ? swapOf(key, count, expiry) : putOf(key, held!.buffer, { flags: type << 16, expiry });
      yield* checked(yield* new ChunkWriter(notification).write(write));
    },
  };
}

/** Deletes the key if there are no pages. */
export function* storePages(destination: Destination, pages: Iterable<Span>): Steps {
  const replacement = replacementOf(destination);
  let isEmpty = true;
  for (const page of pages) {
    isEmpty = false;
    yield* replacement.add(page);
  }
  yield* isEmpty ? ask(ofKey(Code.delete, destination.key)) : replacement.finish();
}

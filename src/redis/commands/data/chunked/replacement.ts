/** Replaces a key's value with a collection that comes page by page. */

import { Feature, supports } from "../../../../config/features.ts";
import { Code, ofKey } from "../../../../engine/keyspace/operation.ts";
import { countOf } from "../../../../engine/keyspace/packed.ts";
import { stageOf, swapOf } from "../../../../engine/operations/types/staging.ts";
import type { Span } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import { ask, ChunkWriter, checked, type Steps } from "../../../execution/steps.ts";
import { inPlace } from "./legacy-replacement.ts";
import { type Destination, joinPages, putOfPage, type Replacement } from "./pages.ts";

export function replacementOf({ context: { ring } }: Call, destination: Destination): Replacement {
  return supports(ring!.featureLevel, Feature.staging) ? staged(destination) : inPlace(destination);
}

/** The key changes in the last write. A single page needs no staging, so each is held until the next one comes. */
function staged(destination: Destination): Replacement {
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
      const write = count > 0 ? swapOf(key, count, expiry) : putOfPage(destination, held!);
      yield* checked(yield* new ChunkWriter(notification).write(write));
    },
  };
}

/** Deletes the key if there are no pages. Without a lock, the pages must fit in one write. */
export function* storePages(call: Call, destination: Destination, pages: Iterable<Span>): Steps {
  const remove = ofKey(Code.delete, destination.key);
  if (call.attempt === undefined) {
    const whole = joinPages([...pages]);
    yield* ask(whole.length === 0 ? remove : putOfPage(destination, whole));
    return;
  }
  const replacement = replacementOf(call, destination);
  let isEmpty = true;
  for (const page of pages) {
    isEmpty = false;
    yield* replacement.add(page);
  }
  yield* isEmpty ? ask(remove) : replacement.finish();
}

/** Replaces a key's value with a collection that comes page by page. */
import { Code, type Operation, ofKey } from "../../../../cache/keyspace/operation.ts";
import { countOf } from "../../../../cache/keyspace/packed.ts";
import { putOf } from "../../../../cache/operations/types/entries.ts";
import { additionOf, stageOf, stagingLevel, swapOf } from "../../../../cache/operations/types/staging.ts";
import type { Span } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import { ask, ChunkWriter, checked, type Steps } from "../../../execution/steps.ts";
import { type Collection, joinPages } from "./pages.ts";

export interface Destination extends Collection {
  readonly notification: string;
  /** See `cache/keyspace/expiry.ts`. */
  readonly expiry?: number;
}

/** Under the destination's lock. No page is empty, and each stays valid until `finish`. */
export interface Replacement {
  add(page: Span): Steps;
  /** Requires at least one page. */
  finish(): Steps;
}

export function replacementOf({ context: { ring } }: Call, destination: Destination): Replacement {
  return ring!.featureLevel >= stagingLevel ? staged(destination) : inPlace(destination);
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

/** While older nodes may own the key: the first page replaces its value, and the others are added. */
function inPlace(destination: Destination): Replacement {
  const { key, type, notification, expiry = 0 } = destination;
  const writer = new ChunkWriter(notification);
  let isFirst = true;
  let hasExpired = false;
  return {
    *add(page) {
      if (hasExpired) return;
      yield* checked(
        yield* writer.write(isFirst ? putOfPage(destination, page) : additionOf(key, type, page)),
      );
      if (isFirst && expiry > 0) hasExpired = (yield* ask(ofKey(Code.exists, key))) === 0;
      isFirst = false;
    },
    *finish() {},
  };
}

function putOfPage({ key, type, expiry = 0 }: Destination, { buffer }: Span): Operation {
  return putOf(key, buffer, { flags: type << 16, expiry });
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

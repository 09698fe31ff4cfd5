/** For releases before 0.4.0, which can't stage a collection: the first page replaces the value, and the others are added. */
import { Code, ofKey } from "../../../../engine/keyspace/operation.ts";
import { additionOf } from "../../../../engine/operations/types/staging.ts";
import { ask, ChunkWriter, checked } from "../../../execution/steps.ts";
import { type Destination, putOfPage, type Replacement } from "./pages.ts";

export function inPlace(destination: Destination): Replacement {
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

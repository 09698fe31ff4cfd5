/** The operation with which releases before 0.3.0 execute RANDOMKEY. */
import { cursorEnd } from "../../storage/key-index.ts";
import { type Span, spanOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { fragmentPagesMax } from "./types/keys.ts";
import type { Execute } from "./types/strings.ts";

const randomPageEntries = 64;
const randomPagesMax = 16;

/**
 * Returns a key near the position. Returns null if there are no keys, or if very many consecutive ones have
 * expired and await removal.
 */
export const randomKey: Execute = (space, { numbers }) => {
  const start = Math.floor(numbers[At.randomKey.position]! * cursorEnd);
  let found: Span | null = null;
  const pagesMax = space.store.fragments === 0 ? randomPagesMax : randomPagesMax * fragmentPagesMax;
  for (const from of [start, 0]) {
    let cursor = from;
    for (let page = 0; page < pagesMax && cursor < cursorEnd && found === null; page++) {
      cursor = space.store.scan(cursor, randomPageEntries, space.nowMs, (key) => {
        found ??= spanOf(Buffer.from(key));
        return false;
      });
    }
  }
  return found;
};

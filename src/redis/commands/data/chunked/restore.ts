/** RESTORE of a collection that is too large for one write. */
import { isRangeError } from "../../../../base/errors.ts";
import { At } from "../../../../engine/arguments/fields.ts";
import { PackedCursor } from "../../../../engine/keyspace/packed.ts";
import {
  contentOf,
  orderCheck,
  restoredMembersMax,
  wrongFormat,
} from "../../../../engine/operations/types/dumps.ts";
import { isOverLimit, ok } from "../../../../engine/results/result.ts";
import { Type } from "../../../../storage/extension.ts";
import { Span } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import type { Steps } from "../../../execution/steps.ts";
import type { Chunking } from "./chunked.ts";
import { MemberTable } from "./member-table.ts";
import { pagesOf } from "./pages.ts";
import { storePages } from "./replacement.ts";

const types: ReadonlySet<number> = new Set([Type.hash, Type.set, Type.sortedSet, Type.list]);

export const restores: Chunking = {
  // A member takes at least one byte.
  isNeeded: ({ values }) => {
    const payload = values[At.restore.payload]!;
    return payload.length > restoredMembersMax && types.has(contentOf(payload).type);
  },
  *execute(restore, call) {
    // The owner checks the key and the checksum before the size.
    const result = yield restore;
    if (!isOverLimit(result)) return result;
    const { type, body } = contentOf(restore.values[At.restore.payload]!);
    if (!(yield* isWellFormed(call, type, body))) return wrongFormat;
    const destination = {
      key: restore.keys[0]!.buffer,
      type,
      notification: "restore",
      expiry: restore.numbers[At.restore.expiry]!,
    };
    yield* storePages(destination, pagesOf(type, body));
    return ok;
  },
};

function* isWellFormed(call: Call, type: number, body: Span): Steps<boolean> {
  const seen = new MemberTable(body.length, call.context.runtime);
  const isInOrder = orderCheck(type);
  try {
    for (const page of pagesOf(type, body)) {
      for (const all = new PackedCursor(type, page); type !== Type.list && all.next();) {
        const name = new Span().of(all.bytes, all.nameFrom, all.nameTo);
        if (seen.indexOf(name) >= 0 || !isInOrder(all, name)) return false;
        seen.add(name, 0);
      }
      yield* seen.account();
    }
  } catch (error) {
    if (isRangeError(error)) return false;
    throw error;
  }
  return true;
}

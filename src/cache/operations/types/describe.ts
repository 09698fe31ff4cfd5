/** Looks at an entry without counting a hit, protecting it from eviction or extending its idle timeout. */
import { Type } from "../../../storage/extension.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import { ttlMsAt } from "../../keyspace/expiry.ts";
import { headUnder } from "../../keyspace/fragments.ts";
import { noBytes } from "../../keyspace/limits.ts";
import type { Execute } from "./strings.ts";

/** `sizeBytes` is uncompressed, `ttlMs` is 0 without expiry, and `start` is empty for a collection. */
export type Description = readonly [
  type: number,
  sizeBytes: number,
  ttlMs: number,
  tags: readonly Span[],
  start: Span,
];

/** Number: how many bytes of a string to return. Null, or a {@link Description}. */
export const describe: Execute = (space, { keys, numbers }): Description | null => {
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return null;
  const { plainBytes, tags } = entry.extension;
  const wanted = entry.type === Type.string ? numbers[0]! : 0;
  return [
    entry.type,
    headUnder(space.store, keys[0]!)?.sizeBytes ?? (plainBytes || entry.storedBytes),
    ttlMsAt(entry.expiresAtMs, space.nowMs),
    tags.map((tag) => spanOf(tag)),
    spanOf(wanted > 0 ? entry.value.subarray(0, wanted) : noBytes),
  ];
};

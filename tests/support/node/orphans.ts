/** Finds leaked fragments. They belong to no collection, so they would never be read or removed. */
import { dropFragments } from "../../../src/engine/keyspace/fragments.ts";
import { isLarge } from "../../../src/storage/extension.ts";
import { PartitionStore } from "../../../src/storage/partition-store.ts";
import { keyOf } from "../../../src/storage/span.ts";

/** Counts the store's orphaned fragments. */
export function orphansIn(store: PartitionStore): number {
  if (store.fragments === 0) return 0;
  const copy = new PartitionStore({ seed: store.seed });
  copy.apply(store.image(0, Number.POSITIVE_INFINITY).image);
  const heads: Buffer[] = [];
  copy.scan(0, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, (key, { flags }) => {
    if (isLarge(flags)) heads.push(Buffer.from(key));
  });
  for (const key of heads) dropFragments(copy, keyOf(key));
  return copy.fragments;
}

import { expect, test } from "vitest";
import { testStores } from "../../../tests/support/node/stores.ts";
import { backedPrefixOf } from "../databases.ts";
import { encodeExtension, Flag, noExtension } from "../extension.ts";
import { keyOf, spanOf } from "../span.ts";

test("a replica's clock observes every unsaved write, whether or not it changes the entry's size", () => {
  const stores = testStores();
  const store = stores.create();
  const key = keyOf(Buffer.concat([backedPrefixOf("rows"), Buffer.from("1")]));
  for (const [i, value] of ["9", "10", "11"].entries()) {
    const [version, writtenUs] = [i + 1, 1_000 * (i + 1)];
    const extension = encodeExtension({
      ...noExtension,
      writtenTokenEpoch: 1,
      writtenAt: version,
      writtenUs,
    });
    const stored = spanOf(Buffer.concat([extension, Buffer.from(value)]));
    store.access.set(store.hash(key), key, stored, 0, version, Flag.unsaved + extension.length);
    expect(stores.memory.writeClock.latestUs).toBe(writtenUs);
  }
});

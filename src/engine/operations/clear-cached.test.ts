import { expect, test } from "vitest";
import { exemptKeysOf } from "../../node/partition/exempt-share.ts";
import { Flag } from "../../storage/extension.ts";
import { Invalidation, invalidationsMax } from "../../storage/invalidations.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { Keyspace } from "../keyspace/keyspace.ts";
import { Code, operation } from "../keyspace/operation.ts";
import { execute } from "./execute.ts";

const flagsByKey = { page: 0, "sé:1": 0, exempt: Flag.exempt, counter: Flag.counter, lock: Flag.pinned };
const kept = ["sé:1", "exempt", "counter", "lock"];

function storeOf(patterns: string[]): PartitionStore {
  const store = new PartitionStore({ seed: { low: 1, high: 2 }, exemptKeys: exemptKeysOf(patterns) });
  for (const [key, flags] of Object.entries(flagsByKey))
    store.set(Buffer.from(key), Buffer.from("1"), 0, 1, flags);
  return store;
}

function clear(store: PartitionStore, prefixes: string[]): void {
  const keyspace = new Keyspace(store);
  for (const [i, prefix] of prefixes.entries()) {
    keyspace.begin(1, 2 + i, false);
    execute(
      keyspace,
      operation(Code.invalidate, [], { flags: Invalidation.clearCached, name: Buffer.from(prefix) }),
    );
  }
}

const present = (store: PartitionStore): string[] =>
  Object.keys(flagsByKey).filter((key) => store.has(Buffer.from(key), 1));

test("a pending clear of cached values hides the same entries in a store with other exempt patterns", () => {
  const owner = storeOf(["sé:*"]);
  clear(owner, [""]);
  for (const copy of [storeOf([]), storeOf(["page"])]) {
    copy.invalidations.replace(owner.invalidations.encode());
    expect([present(copy), copy.digest()]).toEqual([kept, owner.digest()]);
  }
});

test("too many pending clears of cached values merge into one that still keeps sessions", () => {
  const store = storeOf(["sé:*"]);
  const prefixes = Array.from({ length: invalidationsMax + 1 }, (_, i) => `${i}:`);
  for (const prefix of prefixes) store.set(Buffer.from(`${prefix}key`), Buffer.from("1"), 0, 1);
  clear(store, prefixes);
  expect(present(store)).toEqual(kept);
  expect(store.invalidations.encode().length).toBeLessThan(100);
});

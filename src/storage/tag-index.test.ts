import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeExtension, noExtension } from "./extension.ts";
import { cursorEnd } from "./key-index.ts";
import { StoreMemory } from "./memory.ts";
import { PartitionStore } from "./partition-store.ts";
import { listedMax } from "./tag-index.ts";

const seed = { low: 1, high: 2 };
const names = ["a", "b", "cc"];

function set(store: PartitionStore, key: string, tags: string[], valueBytes = 1, expiresAtMs = 0) {
  const extension = encodeExtension({ ...noExtension, tags: tags.map((tag) => Buffer.from(tag)) });
  store.set(
    Buffer.from(key),
    Buffer.concat([extension, Buffer.alloc(valueBytes)]),
    expiresAtMs,
    1,
    extension.length,
  );
}

const keysWith = (store: PartitionStore, tag: string) =>
  store
    .keysWithTag(Buffer.from(tag))
    ?.map(({ latin1 }) => latin1)
    .sort();

function copyOf(store: PartitionStore, copy = new PartitionStore({ seed })) {
  for (let cursor = 0; cursor !== cursorEnd;) {
    const { image, next } = store.image(cursor, 1_024);
    copy.apply(image);
    cursor = next;
  }
  return copy;
}

test("the tag index finds exactly the tagged entries after any changes, and in a copy", async () => {
  const step = fc.record({
    kind: fc.constantFrom("set", "set", "set", "delete", "touch", "evict", "sweep", "reapply"),
    key: fc.nat(15).map(String),
    tags: fc.array(fc.constantFrom(...names), { maxLength: 2 }),
    valueBytes: fc.constantFrom(1, 1, 200, 20_000),
    expiresAtMs: fc.constantFrom(0, 1_000),
  });
  const property = fc.property(fc.array(step, { maxLength: 100, size: "max" }), (steps) => {
    const memory = new StoreMemory();
    const store = new PartitionStore({ seed, memory });
    const model = new Map<string, string[]>();
    const removed = (key: Buffer) => model.delete(String(key));
    for (const { kind, key, tags, valueBytes, expiresAtMs } of steps) {
      if (kind === "set") {
        set(store, key, tags, valueBytes, expiresAtMs);
        model.set(key, tags);
      } else if (kind === "delete") expect(store.delete(Buffer.from(key), 0)).toBe(model.delete(key));
      else if (kind === "touch") store.touch(Buffer.from(key), expiresAtMs, 0);
      else if (kind === "evict") store.evict(2, 0, removed);
      else if (kind === "sweep") store.sweep(2_000, 100, removed);
      else copyOf(copyOf(store), store);
    }
    for (const tag of names) {
      const wanted = [...model.keys()].filter((key) => model.get(key)!.includes(tag)).sort();
      expect([keysWith(store, tag), keysWith(copyOf(store), tag)]).toEqual([wanted, wanted]);
    }
    expect(memory.usedBytes).toBe(store.allocatedBytes);
    store.clear();
    expect(memory.usedBytes).toBe(0);
  });
  await fc.assert(property, { seed: 1 });
});

test("the tag index never lists only some of a tag's entries", () => {
  const store = new PartitionStore({ seed });
  for (let i = 0; i <= listedMax; i++) set(store, `${i}`, ["a"]);
  for (let i = 1; i <= listedMax; i++) {
    expect(keysWith(store, "a")).toBeUndefined();
    store.delete(Buffer.from(`${i}`), 0);
  }
  expect(keysWith(store, "a")).toEqual(["0"]);
});

test("the tag index counts about 12 bytes for a tag of one entry, and almost none for a shared one", () => {
  const [own, shared] = [new PartitionStore({ seed }), new PartitionStore({ seed })];
  for (let i = 10_000; i < 20_000; i++) {
    set(own, `${i}`, [`${i}`]);
    set(shared, `${i}`, ["users"]);
  }
  const perEntryBytes = (own.allocatedBytes - shared.allocatedBytes) / own.size;
  expect(perEntryBytes).toBeGreaterThan(8);
  expect(perEntryBytes).toBeLessThan(14);
  expect(keysWith(own, "12345")).toEqual(["12345"]);
});

import { expect, test } from "vitest";
import { Flag } from "./extension.ts";
import { cursorEnd } from "./key-index.ts";
import { StoreMemory } from "./memory.ts";
import { PartitionStore } from "./partition-store.ts";

const key = (name: string): Buffer => Buffer.from(name);

function storeOf(prefix?: string, memory = new StoreMemory()): PartitionStore {
  const exemptKeys =
    prefix === undefined
      ? undefined
      : {
          patterns: [`${prefix}*`],
          has: ({ latin1 }: { latin1: string }) => latin1.startsWith(prefix),
          fragmentBytes: () => 0,
        };
  return new PartitionStore({ memory, seed: { low: 1, high: 2 }, exemptKeys });
}

function copy(from: PartitionStore, to: PartitionStore): PartitionStore {
  for (let cursor = 0; cursor < cursorEnd;) {
    const { image, next } = from.image(cursor, 16 * 1024);
    to.apply(image);
    cursor = next;
  }
  return to;
}

/** Returns how many records the evictor looked at. */
function evictAll(store: PartitionStore): number {
  let looked = 0;
  while (store.evictableBytes > 0) looked += store.evict(1, 1, () => {}) || Number.NaN;
  return looked;
}

test("the evictor never visits exempt entries, even if only the replica has the exempt pattern", () => {
  const source = storeOf();
  for (let i = 0; i < 1_000; i++) {
    source.set(key(`flag:${i}`), Buffer.alloc(50), 0, 1, Flag.exempt);
    source.set(key(`sess:${i}`), Buffer.alloc(50), 0);
    if (i < 10) source.set(key(`page:${i}`), Buffer.alloc(50), 0);
  }
  const store = copy(source, storeOf("sess:"));
  expect(evictAll(store)).toBe(10);
  expect(store.size).toBe(2_000);
  expect(store.evict(100, 1, () => {})).toBe(0);
});

test("an overwrite of the same size can add or remove the exemption", () => {
  const store = storeOf();
  const serialized = 1 << 16;
  const set = (name: string, flags: number): void => store.set(key(name), Buffer.alloc(8), 0, 1, flags);
  set("gains", serialized);
  set("gains", Flag.exempt);
  set("loses", Flag.exempt);
  set("loses", serialized);
  evictAll(store);
  expect([store.has(key("gains"), 1), store.has(key("loses"), 1)]).toEqual([true, false]);
});

test("a lock doesn't count as exempt, even if its key matches", () => {
  const store = storeOf("lock:");
  store.set(key("lock:a"), Buffer.alloc(8), 0, 1, Flag.pinned);
  expect([store.exemptBytes, store.evictableBytes]).toEqual([0, 0]);
});

test("exempt bytes equal those of a fresh copy after any mix of changes, and return to zero", () => {
  const memory = new StoreMemory();
  const store = storeOf("sess:", memory);
  let state = 1;
  const below = (end: number): number => {
    state = (state * 48_271) % 0x7fff_ffff;
    return state % end;
  };
  for (let nowMs = 1; nowMs <= 20_000; nowMs++) {
    const name = key(`${below(2) === 0 ? "sess" : "page"}:${below(200)}`);
    const value = Buffer.alloc([8, 9, 300, 9_000][below(4)]!);
    const flags = [0, 0, Flag.exempt, Flag.pinned][below(4)]!;
    const expiry = below(2) * (nowMs + below(2_000));
    const set = (): void => store.set(name, value, expiry, nowMs, flags);
    const changes = [
      set,
      set,
      () => store.delete(name, nowMs),
      () => store.touch(name, expiry, nowMs),
      () => store.has(name, nowMs) && store.patch(name, 0, 8, value),
      () => store.sweep(nowMs, 10, () => {}),
      () => store.evict(1, nowMs, () => {}),
    ];
    changes[below(changes.length)]!();
    if (nowMs % 1_000 === 0) expect(memory.exemptBytes).toBe(copy(store, storeOf("sess:")).exemptBytes);
  }
  expect(store.exemptBytes).toBeGreaterThan(0);
  store.clear();
  expect([store.exemptBytes, memory.exemptBytes]).toEqual([0, 0]);
});

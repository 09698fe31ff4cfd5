import { strictEqual } from "node:assert/strict";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { CheckedStore, checkMemory } from "../../tests/storage/checked-store.ts";
import type { EvictionPolicy } from "../config/config.ts";
import { Flag } from "./extension.ts";
import { sumOf } from "./integer.ts";
import { StoreMemory } from "./memory.ts";
import { PartitionStore } from "./partition-store.ts";
import { keyOf } from "./span.ts";

const seed = { low: 0x01234567, high: -0x76543211 };

/** The store under test, and the state that the commands share. */
interface Real {
  checked: CheckedStore;
  readonly memory: StoreMemory;
  nowMs: number;
  /** The version of the next write. */
  version: number;
}

/** The model is part of the {@link CheckedStore}: fast-check has no state of its own. */
type Command = fc.Command<object, Real>;

/** Generates commands that call `run` with arbitrary arguments. */
function command<T>(
  name: string,
  args: fc.Arbitrary<T>,
  run: (real: Real, args: T) => void,
): fc.Arbitrary<Command> {
  return args.map((value) => ({
    check: () => true,
    run: (_, real) => {
      real.version++;
      run(real, value);
      checkMemory(real.memory, [real.checked]);
    },
    toString: () => `${name}(${fc.stringify(value)})`,
  }));
}

/** Buffers of one repeated byte, which keep counterexamples readable. */
const ofOneByte = (lengths: fc.Arbitrary<number>): fc.Arbitrary<Buffer> =>
  fc.tuple(lengths, fc.nat(255)).map(([length, byte]) => Buffer.alloc(length, byte));
const allBytes = Buffer.from(Array.from({ length: 256 }, (_, i) => i));

const key: fc.Arbitrary<Buffer> = fc.oneof(
  { weight: 10, arbitrary: fc.nat(9).map((i) => Buffer.from(`k${i}`)) },
  {
    weight: 2,
    arbitrary: fc.constantFrom(Buffer.alloc(0), allBytes, Buffer.from([0xff]), Buffer.from([0xfe])),
  },
  { weight: 1, arbitrary: fc.uint8Array({ maxLength: 2 }).map((bytes) => Buffer.from(bytes)) },
  {
    weight: 1,
    arbitrary: fc.constantFrom(31, 32, 33, 255, 256, 65_536).map((length) => Buffer.alloc(length, 7)),
  },
);

const value: fc.Arbitrary<Buffer> = fc.oneof(
  { weight: 6, arbitrary: ofOneByte(fc.constantFrom(0, 1, 2, 3, 4, 60, 100, 109, 110, 111, 300)) },
  { weight: 2, arbitrary: fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)) },
  { weight: 1, arbitrary: fc.constant(allBytes) },
  {
    weight: 2,
    arbitrary: fc
      .oneof(fc.bigInt({ min: -20n, max: 20n }), fc.constantFrom(2n ** 63n - 1n, -(2n ** 63n), 2n ** 63n))
      .map((number) => Buffer.from(`${number}`)),
  },
  {
    weight: 1,
    arbitrary: fc.constantFrom("", "-0", "01", "+1", " 1", "0x1").map((text) => Buffer.from(text)),
  },
  { weight: 2, arbitrary: ofOneByte(fc.oneof(fc.nat(9_000), fc.constantFrom(65_535, 65_536, 150_000))) },
);

/** 0 means no expiry. */
const ttlMs = fc.constantFrom(0, 0, 0, 1, 2, 50, 300, 1_000, 2 ** 42, 2 ** 42);
const flags = fc.constantFrom(0, 0, 0x1_0000, 0xff_0000);
const share = fc.constantFrom(0, 0.5, 1);
const limit = fc.constantFrom(1, 2, 7, 50, 1_000);

function expiry(real: Real, ttlMs: number): number {
  return ttlMs === 0 ? 0 : real.nowMs + ttlMs;
}

/** A separate range of keys, so that the store can grow to thousands of entries. */
const many = fc.record({
  from: fc.nat(2_000),
  count: fc.constantFrom(20, 20, 300, 2_500),
  step: fc.constantFrom(1, 1, 2, 7),
});
function manyKeys({ from, count, step }: { from: number; count: number; step: number }): Buffer[] {
  return Array.from({ length: Math.ceil(count / step) }, (_, i) => Buffer.from(`many:${from + i * step}`));
}

const commands: fc.Arbitrary<Command>[] = [
  command("get", key, ({ checked, nowMs }, key) => checked.get(key, nowMs)),
  command("has", key, ({ checked, nowMs }, key) => checked.has(key, nowMs)),
  command("peek", key, ({ checked, nowMs }, key) => checked.peek(key, nowMs)),
  ...[1, 2, 3].map(() =>
    command("set", fc.record({ key, value, ttlMs, flags }), (real, { key, value, ttlMs, flags }) => {
      real.checked.set(key, { value, expiresAtMs: expiry(real, ttlMs), version: real.version, flags });
    }),
  ),
  command("delete", key, ({ checked, nowMs }, key) => checked.delete(key, nowMs)),
  command("touch", fc.record({ key, ttlMs }), (real, { key, ttlMs }) => {
    real.checked.touch(key, expiry(real, ttlMs), real.nowMs, real.version);
  }),
  command(
    "add",
    fc.record({ key, delta: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }) }),
    (real, args) => {
      real.checked.add(args.key, args.delta, real.nowMs, real.version);
      real.checked.add(args.key, args.delta % 100n, real.nowMs, real.version);
    },
  ),
  command("patch", fc.record({ key, share, cut: share, bytes: value }), (real, args) => {
    real.checked.patch(args.key, args.share, args.cut, args.bytes, real.nowMs, real.version);
  }),
  command("wait", fc.constantFrom(1, 1, 2, 49, 250, 1_000), (real, ms) => {
    real.nowMs += ms;
  }),
  command("sweep", limit, ({ checked, nowMs }, limit) => void checked.sweep(nowMs, limit)),
  command("evict", limit, ({ checked, nowMs }, limit) => void checked.evict(nowMs, limit)),
  command("compact", limit, ({ checked }, limit) => checked.compact(limit)),
  command("drain", fc.constant(undefined), ({ checked }) => checked.drain()),
  command(
    "set many",
    fc.record({ many, value: ofOneByte(fc.nat(200)), ttlMs }),
    (real, { many, value, ttlMs }) => {
      const entry = { value, expiresAtMs: expiry(real, ttlMs), version: real.version, flags: 0 };
      for (const key of manyKeys(many)) real.checked.set(key, entry);
    },
  ),
  command("delete many", many, ({ checked, nowMs }, many) => {
    for (const key of manyKeys(many)) checked.delete(key, nowMs);
  }),
  command("get many", many, ({ checked, nowMs }, many) => {
    for (const key of manyKeys(many)) checked.get(key, nowMs);
  }),
  command(
    "scan while changing",
    fc.record({ limit, many, value, ttlMs }),
    (real, { limit, many, value, ttlMs }) => {
      const keys = manyKeys(many);
      let at = 0;
      real.checked.scan(limit, real.nowMs, () => {
        // Set or delete a few keys between pages. Once they run out, the scan continues without changes.
        for (let i = 0; i < 5 && at < keys.length; i++, at++) {
          if (at % 3 === 0) real.checked.delete(keys[at]!, real.nowMs);
          else
            real.checked.set(keys[at]!, { value, expiresAtMs: expiry(real, ttlMs), version: at, flags: 0 });
        }
        real.checked.compact(10);
      });
    },
  ),
  command("begin a copy", fc.constantFrom(1_024, 4_096), ({ checked }, segmentBytesMax) => {
    checked.beginSync(segmentBytesMax);
  }),
  ...[1, 2, 3].map(() =>
    command(
      "continue the copy",
      fc.record({ sizeBytes: fc.constantFrom(1, 900, 4_000, 100_000), moves: fc.boolean() }),
      (real, { sizeBytes, moves }) => {
        const replica = real.checked.stepSync(sizeBytes);
        if (replica === undefined) return;
        replica.audit();
        if (moves) {
          real.checked.clear();
          real.checked = replica;
        } else replica.clear();
      },
    ),
  ),
  command("clear", fc.constantFrom(1, 2, 3, 4), ({ checked }, chance) => {
    if (chance === 1) checked.clear();
  }),
];

const settings = fc.record({
  segmentBytesMax: fc.constantFrom(1_024, 4_096),
  eviction: fc.constantFrom("s3-fifo", "lru"),
  endsWith: fc.constantFrom("clear", "delete", "evict", "sweep"),
});

test("the store behaves like a map with expiry, and accounts for its memory exactly", async () => {
  await fc.assert(
    fc.property(
      settings,
      fc.commands(commands, { maxCommands: 100, size: "max" }),
      ({ segmentBytesMax, eviction, endsWith }, commands) => {
        const memory = new StoreMemory();
        const checked = new CheckedStore({ memory, seed, segmentBytesMax, eviction });
        const real: Real = { checked, memory, nowMs: 1_700_000_000_000, version: 0 };
        fc.modelRun(() => ({ model: {}, real }), commands);
        real.checked.audit();
        real.checked.checkDigest();
        end(real, endsWith);
        checkMemory(memory, [real.checked]);
        real.checked.clear();
        strictEqual(memory.usedBytes, 0);
      },
    ),
    { numRuns: 10 },
  );
}, 240_000);

/** Empties the store by the given method. */
function end(real: Real, how: "clear" | "delete" | "evict" | "sweep"): void {
  const { checked } = real;
  if (how === "clear") return;
  const keys = [...checked.model.entries.keys()].map((name) => Buffer.from(name, "latin1"));
  if (how === "delete") for (const key of keys) checked.delete(key, real.nowMs);
  if (how === "sweep") {
    for (const key of keys) checked.touch(key, real.nowMs + 1, real.nowMs, 1);
    while (checked.sweep(real.nowMs + 1_000, 100) > 0);
  }
  if (how === "evict") while (checked.evict(real.nowMs, 100) > 0);
  expect([checked.store.size, checked.store.liveBytes]).toEqual([0, 0]);
}

function newStore(
  options: { memory?: StoreMemory; segmentBytesMax?: number; eviction?: EvictionPolicy } = {},
) {
  return new PartitionStore({ seed, ...options });
}

test("the largest key with a 16 MiB value gets its own blocks and is read back intact", () => {
  for (const segmentBytesMax of [4_096, 65_536]) {
    const store = newStore({ segmentBytesMax });
    const name = Buffer.alloc(65_536, "k");
    const value = Buffer.alloc(16 * 1024 * 1024);
    for (let i = 0; i < value.length; i += 4_093) value[i] = i;
    store.set(name, value, 7, 2 ** 48 - 1, 0x5_0000);
    const found = store.get(name, 6)!;
    expect(found.value.equals(value)).toBe(true);
    expect([found.expiresAtMs, found.version, found.flags]).toEqual([7, 2 ** 48 - 1, 0x5_0000]);
    const contentBytes = name.length + value.length;
    expect(store.allocatedBytes - contentBytes).toBeLessThan(65_536 + 1_024);
    expect(store.delete(name, 6)).toBe(true);
    expect(store.allocatedBytes).toBe(0);
  }
});

test("appending to a large entry, or adding or removing its expiry, copies only its end", () => {
  const store = newStore();
  const [key, value, tail] = [Buffer.from("k"), Buffer.alloc(250_000, "abc"), Buffer.from("tail")];
  store.set(key, value, 0);
  const taken = vi.spyOn(StoreMemory.prototype, "take");
  onTestFinished(() => taken.mockRestore());
  store.patch(key, value.length, 0, tail, 1);
  for (const expiresAtMs of [5_000, 0, 9_000]) store.touch(key, expiresAtMs, 1_000);
  expect(taken.mock.calls.reduce((sum, [sizeBytes]) => sum + sizeBytes, 0)).toBeLessThan(8_000);
  expect(store.peek(key, 8_999)?.value.equals(Buffer.concat([value, tail]))).toBe(true);
  expect([store.peek(key, 9_000), store.sizeWithTtl]).toEqual([undefined, 1]);
});

test("an oversized entry is rejected without changing the store", () => {
  const memory = new StoreMemory();
  const store = newStore({ memory, segmentBytesMax: 1_024 });
  const name = Buffer.from("k");
  const tooLarge = Buffer.alloc(17 * 1024 * 1024);
  const before = Buffer.from("before");
  for (const key of [name, Buffer.from("another")]) {
    store.set(name, before, 0, 1);
    const used = memory.usedBytes;
    const live = store.liveBytes;
    expect(() => store.set(key, tooLarge, 0, 2)).toThrow(RangeError);
    expect(() => store.patch(name, 0, 0, tooLarge, 2)).toThrow(RangeError);
    expect(store.get(name, 0)).toMatchObject({ value: before, version: 1 });
    expect([store.size, memory.usedBytes, store.allocatedBytes, store.liveBytes]).toEqual([
      1,
      used,
      used,
      live,
    ]);
  }
});

test("writes and sweeps reclaim the memory of removed entries, however scattered", () => {
  const value = Buffer.alloc(100);
  const keys = Array.from({ length: 6_000 }, (_, i) => Buffer.from(`key:${i}`));
  const removals: Record<string, (store: PartitionStore, key: Buffer, i: number) => void> = {
    delete: (store, key) => store.delete(key, 0),
    "overwrite with a smaller value": (store, key) => store.set(key, Buffer.alloc(2), 0),
    "touch and sweep": (store, key, i) => {
      store.touch(key, 1, 0);
      if (i % 100 === 99) store.sweep(1_000 * i, 1_000, () => {});
    },
  };
  for (const segmentBytesMax of [1_024, 65_536]) {
    for (const [name, remove] of Object.entries(removals)) {
      for (const every of [2, 3, 10]) {
        const store = newStore({ segmentBytesMax });
        for (const key of keys) store.set(key, value, 0);
        const indexBytes = store.size * 16;
        for (const [i, key] of keys.entries()) if (i % every !== 0) remove(store, key, i);
        for (let i = 0; store.sweep(1e9 + i * 1_000, 1_000, () => {}) > 0; i++);
        const extra = store.allocatedBytes - store.liveBytes * 1.45 - indexBytes - segmentBytesMax * 3;
        expect(extra, `${name}, all but one in ${every}`).toBeLessThan(0);
      }
    }
  }
});

test("set copies its arguments, even if the value is a view of the entry being overwritten", () => {
  const store = newStore();
  const [name, value] = [Buffer.from("k"), Buffer.from("before")];
  store.set(name, value, 0);
  name.fill(0);
  value.fill(0);
  const found = store.get(Buffer.from("k"), 0)!.value;
  expect(found.toString()).toBe("before");
  // The entry's own value, then a part of it: both are views of the record being overwritten.
  store.set(Buffer.from("k"), found, 5);
  store.set(Buffer.from("k"), store.get(Buffer.from("k"), 0)!.value.subarray(1), 5);
  expect(store.get(Buffer.from("k"), 0)!.value.toString()).toBe("efore");
});

test("keys are compared as bytes, even if they decode to the same text", () => {
  const store = newStore();
  const names = [[0xff], [0xfe], [0xc3, 0xbf], [0xef, 0xbf, 0xbd], [], [0], [0, 0]].map((name) =>
    Buffer.from(name),
  );
  for (const [i, name] of names.entries()) store.set(name, Buffer.from([i]), 0);
  expect(names.map((name) => store.get(name, 0)?.value[0])).toEqual([0, 1, 2, 3, 4, 5, 6]);
});

test("every operation sees an entry until the exact millisecond of its expiry", () => {
  const asks: ((store: PartitionStore, name: Buffer, nowMs: number) => boolean)[] = [
    (store, name, nowMs) => store.get(name, nowMs) !== undefined,
    (store, name, nowMs) => store.peek(name, nowMs) !== undefined,
    (store, name, nowMs) => store.has(name, nowMs),
    (store, name, nowMs) => store.touch(name, 0, nowMs),
    (store, name, nowMs) => store.delete(name, nowMs),
    (store, name, nowMs) => store.access.add(store.hash(keyOf(name)), keyOf(name), 1, nowMs, 0) === 8,
    (store, _name, nowMs) => {
      let visits = 0;
      store.scan(0, 10, nowMs, () => visits++);
      return visits === 1;
    },
  ];
  const name = Buffer.from("k");
  for (const expiresAtMs of [1, 2 ** 32, 1_700_000_000_000, 8.64e15]) {
    for (const ask of asks) {
      const answers = [-1, 0, 1].map((laterMs) => {
        const store = newStore();
        store.set(name, Buffer.from("7"), expiresAtMs);
        return ask(store, name, expiresAtMs + laterMs);
      });
      expect(answers).toEqual([true, false, false]);
    }
  }
});

test("a counter uses 64-bit arithmetic, and rejects overflow and non-integers", () => {
  const [most, least] = [2n ** 63n - 1n, -(2n ** 63n)];
  const add = (stored: bigint | string, delta: bigint) => sumOf(Buffer.from(`${stored}`), delta);
  expect([sumOf(undefined, most), add(most, 1n)]).toEqual([most, "out-of-range"]);
  expect([add(most, -most), add(0n, least)]).toEqual([0n, least]);
  expect([add(least, -1n), add(least, 0n)]).toEqual(["out-of-range", least]);
  for (const text of ["", "-0", "01", "+1", " 1", "1.0", `${most + 1n}`, `${least - 1n}`])
    expect(add(text, 1n)).toBe("not-an-integer");
});

test("eviction keeps hot entries and drops cold ones, and the policy `none` drops nothing", () => {
  const kept = (eviction: EvictionPolicy): { hot: number; cold: number; looked: number } => {
    const store = newStore({ eviction, segmentBytesMax: 1_024 });
    const [hot, cold] = ["hot", "cold"].map((kind) =>
      Array.from({ length: 500 }, (_, i) => Buffer.from(`${kind}${i}`)),
    ) as [Buffer[], Buffer[]];
    for (let i = 0; i < 500; i++)
      for (const name of [hot[i]!, cold[i]!]) store.set(name, Buffer.alloc(50), 0);
    for (let round = 0; round < 3; round++) for (const name of hot) store.get(name, 0);
    let looked = 0;
    while (store.size > 550) {
      const step = store.evict(10, 0, () => {});
      if (step === 0) break;
      looked += step;
    }
    const count = (names: Buffer[]): number =>
      names.filter((name) => store.peek(name, 0) !== undefined).length;
    return { hot: count(hot), cold: count(cold), looked };
  };
  expect(kept("s3-fifo").hot).toBeGreaterThan(490);
  expect(kept("lru").hot).toBeGreaterThan(490);
  expect(kept("none")).toEqual({ hot: 500, cold: 500, looked: 0 });
});

test("stores with equal content have the same digest, whatever their history", () => {
  const [one, other] = [newStore(), newStore({ segmentBytesMax: 1_024 })];
  const [a, b, value] = ["a", "b", "v"].map((text) => Buffer.from(text)) as [Buffer, Buffer, Buffer];
  expect(one.digest()).toBe(other.digest());
  one.set(a, value, 0);
  one.set(b, value, 7);
  other.set(b, Buffer.from("w"), 0);
  other.set(b, value, 7);
  other.set(a, value, 0);
  expect(one.digest()).toBe(other.digest());
  for (const change of [() => other.set(a, b, 0), () => other.set(a, value, 8), () => other.delete(a, 0)]) {
    change();
    expect(one.digest()).not.toBe(other.digest());
    other.set(a, value, 0);
    expect(one.digest()).toBe(other.digest());
  }
});

test.each([1, 100, 20_000])(
  "a store that reserves space for %d entries ends up with the same content and about the same memory",
  (count) => {
    const [ready, other] = [newStore(), newStore()];
    ready.reserve(count);
    for (const store of [ready, other]) {
      for (let i = 0; i < count; i++) store.set(Buffer.from(`key:${i}`), Buffer.from(`${i}`), 0, i);
    }
    expect([ready.size, ready.digest()]).toEqual([count, other.digest()]);
    expect(ready.allocatedBytes).toBeLessThan(1.1 * other.allocatedBytes + 4_096);
    for (let i = 0; i < count; i++) expect(ready.delete(Buffer.from(`key:${i}`), 0)).toBe(true);
    expect(ready.size).toBe(0);
    ready.clear();
    expect(ready.allocatedBytes).toBe(0);
  },
);

test("the evictor skips fragments and pinned entries until they lose that flag", () => {
  const store = newStore({ eviction: "s3-fifo" });
  const key = (i: number): Buffer => Buffer.from(`key:${i}`);
  for (let i = 0; i < 5_000; i++) {
    store.set(key(i), Buffer.alloc(20), 0, i + 1, i % 2 === 0 ? Flag.fragment : Flag.pinned);
  }
  store.set(Buffer.from("other"), Buffer.alloc(20), 0, 1);
  const evicted: string[] = [];
  const evict = (limit: number): number => store.evict(limit, 0, (gone) => evicted.push(String(gone)));
  evict(10);
  expect([evicted, store.size]).toEqual([["other"], 5_000]);
  expect(evict(10)).toBe(0);
  // Overwrite one with the same length, and one with a different length.
  store.set(key(1), Buffer.alloc(20), 0, 1, Flag.nothing);
  store.set(key(3), Buffer.alloc(50), 0, 1);
  evict(10);
  expect(evicted.slice(1).sort()).toEqual(["key:1", "key:3"]);
});

import { describe, expect, test } from "vitest";
import { NearAdmission, usefulHits } from "./near-admission.ts";

function setUp() {
  const due: (() => void)[] = [];
  const reader = { hits: 0 };
  const after = (_ms: number, run: () => void) => {
    due.push(run);
    return { cancel() {} };
  };
  const admission = new NearAdmission({ after }, reader);
  const invalidate = (count: number, hits: number, name = (_i: number) => "hot") => {
    for (let i = 0; i < count; i++) admission.invalidated("", name(i), hits);
  };
  const admitted = (name: string, reads: number) =>
    Array.from({ length: reads }, () => admission.admits("", name)).filter(Boolean).length;
  return { admission, invalidate, admitted, due, reader };
}

test("near-cache admission is unaffected by occasional writes and by entries with enough hits", () => {
  const { invalidate, admitted } = setUp();
  invalidate(100, 0);
  invalidate(10_000, usefulHits);
  expect(admitted("hot", 10)).toBe(10);
});

test("a key that is written too often bypasses the near cache for a while, and others don't", () => {
  const { invalidate, admitted } = setUp();
  invalidate(101, 1);
  expect([admitted("hot", 1_000), admitted("stable", 10), admitted("hot", 1)]).toEqual([0, 10, 1]);
});

test("a key whose entries usually get enough hits stays admitted when some are invalidated early", () => {
  const { invalidate, admitted, reader } = setUp();
  for (let i = 0; i < 1_000; i++) {
    invalidate(1, 100);
    reader.hits += 100;
    invalidate(3, 0);
  }
  expect(admitted("hot", 10)).toBe(10);
});

test("wasted entries on many keys reduce near-cache admission until the waste stops", () => {
  const { invalidate, admitted, due } = setUp();
  invalidate(3_000, 1, (i) => `key:${i}`);
  expect(admitted("stable", 2_048)).toBe(2);
  while (due.length > 0) due.pop()!();
  expect([admitted("stable", 10), admitted("key:2000", 10)]).toEqual([10, 10]);
});

test("during a restriction, admission keeps falling while waste outweighs hits, and recovers with the hits", () => {
  const { invalidate, admitted, due, reader } = setUp();
  invalidate(101, 1);
  for (let second = 0; second < 4; second++) {
    invalidate(20, 1);
    reader.hits += 20;
    due.pop()!();
  }
  expect(admitted("stable", 2_048)).toBe(2_048 / 2 ** 4);
  for (let second = 0; second < 10; second++) {
    invalidate(20, 1);
    reader.hits += 1_000;
    admitted("stable", 1);
    due.pop()?.();
  }
  expect(admitted("stable", 10)).toBe(10);
});

test("admission rises before a restriction ends if hits outweigh the waste", () => {
  const { invalidate, admitted, due, reader } = setUp();
  invalidate(3_000, 1);
  due.pop()!();
  reader.hits += 1_000;
  admitted("stable", 1);
  due.pop()!();
  expect(admitted("stable", 2_048)).toBe(4);
});

test("renewed waste resumes a restriction at half its last interval", () => {
  const { admission, admitted, due } = setUp();
  for (let i = 0; i < 3_000; i++) admission.ended(0);
  while (due.length > 0) due.pop()!();
  expect(admitted("next", 10)).toBe(10);
  for (let i = 0; i < 200; i++) admission.ended(0);
  expect(admitted("next", 2_048)).toBe(4);
});

test("values that are evicted before they are read again reduce admission", () => {
  const { admission, admitted } = setUp();
  for (let i = 0; i < 3_000; i++) admission.ended(0);
  expect(admitted("next", 2_048)).toBe(2);
});

test("waste that many hits outweigh doesn't reduce admission of other keys", () => {
  const { invalidate, admitted, reader } = setUp();
  invalidate(1, 1);
  reader.hits += 100_000;
  invalidate(3_000, 1);
  expect(admitted("stable", 10)).toBe(10);
});

interface Load {
  readonly reads: number;
  /** By the whole cluster. */
  readonly writes?: number;
  key(random: number): string;
}

/** Approximates Zipf's law with exponent 1. */
const zipf = (keys: number) => (random: number) => `key:${Math.floor(keys ** random)}`;
const coldKey = (random: number) => `cold:${random}`;

/** A FIFO near cache on a virtual clock. Like the real one, it notices a write only at the key's next read. */
class Model {
  readonly #reader = { hits: 0 };
  readonly #entries = new Map<string, { hits: number; isValid: boolean }>();
  readonly #oldest = this.#entries.entries();
  readonly #admission: NearAdmission;
  readonly #capacity: number;
  #timers: { atMs: number; run(): void }[] = [];
  #nowMs = 0;
  #seed = 1;
  #counts = { admitted: 0, refused: 0 };

  constructor(capacity: number) {
    const after = (ms: number, run: () => void) => {
      this.#timers.push({ atMs: this.#nowMs + ms, run });
      return { cancel() {} };
    };
    this.#admission = new NearAdmission({ after }, this.#reader);
    this.#capacity = capacity;
  }

  /** Applies a load, whose rates are per second, and counts the decisions on its misses. */
  run(seconds: number, { reads, writes = 0, key }: Load) {
    this.#counts = { admitted: 0, refused: 0 };
    for (let step = 0; step < seconds * 20; step++) {
      for (let i = 0; i < (reads + writes) / 20; i++) {
        const name = key(this.#random());
        if (this.#random() * (reads + writes) < reads) this.#read(name);
        else if (this.#entries.has(name)) this.#entries.get(name)!.isValid = false;
      }
      this.#nowMs += 50;
      const due = this.#timers.filter(({ atMs }) => atMs <= this.#nowMs);
      this.#timers = this.#timers.filter(({ atMs }) => atMs > this.#nowMs);
      for (const timer of due) timer.run();
    }
    return this.#counts;
  }

  #read(name: string): void {
    const entry = this.#entries.get(name);
    if (entry?.isValid) {
      entry.hits++;
      this.#reader.hits++;
      return;
    }
    if (entry !== undefined) this.#admission.invalidated("", name, entry.hits);
    this.#entries.delete(name);
    if (!this.#admission.admits("", name)) {
      this.#counts.refused++;
      return;
    }
    this.#counts.admitted++;
    this.#entries.set(name, { hits: 0, isValid: true });
    if (this.#entries.size <= this.#capacity) return;
    const [oldestName, { hits }] = this.#oldest.next().value!;
    this.#entries.delete(oldestName);
    this.#admission.ended(hits);
  }

  #random(): number {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647;
    return this.#seed / 2_147_483_647;
  }
}

const recoverySeconds = 6;
const keys = zipf(20_000);
const idle: Load = { reads: 0, key: keys };
const scan: Load = { reads: 20_000, key: coldKey };
const manyWrites: Load = { reads: 10_000, writes: 10_000, key: keys };
const ordinaryLoads: Record<string, Load> = {
  "20 reads a second": { reads: 20, key: keys },
  "500 reads a second": { reads: 500, key: keys },
  "500 reads and 40 writes a second": { reads: 500, writes: 40, key: keys },
  "5,000 reads a second": { reads: 5_000, key: keys },
};

describe.each([
  ["a burst of writes", manyWrites],
  ["a scan", scan],
])("after %s", (_, burst) => {
  test.each(Object.entries(ordinaryLoads))("admission recovers in six seconds at %s", (_, load) => {
    // The lengths end the burst in each second of a restriction.
    for (const seconds of [2, 3.25, 4.5, 5.25, 6.25]) {
      const model = new Model(25_000);
      expect(model.run(seconds, burst).refused).toBeGreaterThan(0);
      model.run(recoverySeconds, load);
      expect(model.run(20, load).refused).toBe(0);
    }
  });

  test("admission recovers in six seconds without any load", () => {
    const model = new Model(25_000);
    model.run(3, burst);
    model.run(recoverySeconds, idle);
    expect(model.run(20, { reads: 500, key: keys }).refused).toBe(0);
  });
});

test("admission recovers in six seconds while reads still find entries that earlier writes invalidated", () => {
  const model = new Model(25_000);
  model.run(5, { reads: 20_000, key: keys });
  model.run(5, { reads: 0, writes: 50_000, key: keys });
  model.run(recoverySeconds, { reads: 500, key: keys });
  expect(model.run(20, { reads: 500, key: keys }).refused).toBe(0);
});

test.each([
  ["frequent writes", manyWrites, 25_000, 0.1],
  ["a scan", scan, 25_000, 0.02],
  ["a slow scan", { ...scan, reads: 1_000 }, 1_000, 0.15],
  ["more keys than fit", { reads: 10_000, key: zipf(1_000_000) }, 5_000, 0.1],
])("admission stays restricted under a sustained load with %s", (_, load, capacity, shareMax) => {
  const model = new Model(capacity);
  model.run(3, load);
  const { admitted, refused } = model.run(70, load);
  expect(admitted / (admitted + refused)).toBeLessThan(shareMax);
});

import { describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { directAdmission, NearAdmission, threadAdmission, usefulHits } from "./near-admission.ts";

describe("with a node on its own thread", () => {
  function setUp() {
    const counts = { invalidations: 0, reused: 0 };
    const admission = new NearAdmission(threadAdmission, counts, new ManualRuntime());
    /** The number of reads that are refused before the key is admitted. */
    const refusals = (name: string): number => {
      let count = 0;
      while (!admission.admits("", name)) count++;
      return count;
    };
    let next = 0;
    const admittedOfNew = (reads: number): number =>
      Array.from({ length: reads }, () => admission.admits("", `session:${next++}`)).filter(Boolean).length;
    return { admission, counts, refusals, admittedOfNew };
  }

  test("a key whose entries are invalidated unread is bypassed for up to 64 reads, until one has a hit", () => {
    const { admission, refusals } = setUp();
    const bypasses = Array.from({ length: 13 }, () => {
      admission.invalidated("", "counter", 0);
      return refusals("counter");
    });
    expect([bypasses, refusals("other")]).toEqual([[0, 0, 0, 0, 0, 0, 0, 8, 16, 32, 64, 64, 64], 0]);
    admission.invalidated("", "counter", 1);
    admission.invalidated("", "counter", 0);
    expect(refusals("counter")).toBe(0);
  });

  test("while most entries are invalidated unread, a key is admitted at its second read, and afterwards at its first", () => {
    const { counts, refusals, admittedOfNew } = setUp();
    counts.invalidations = 500;
    expect(admittedOfNew(511)).toBe(511);
    // A few keys share a counter with a recent one.
    expect(admittedOfNew(500)).toBeLessThan(20);
    expect(refusals("repeated")).toBe(1);
    admittedOfNew(12);
    expect(admittedOfNew(500)).toBe(500);
  });

  test("invalidations of entries that have had hits don't restrict admission", () => {
    const { counts, admittedOfNew } = setUp();
    Object.assign(counts, { invalidations: 500, reused: 200 });
    expect(admittedOfNew(1_000)).toBe(1_000);
  });
});

describe("with a node on the application's thread", () => {
  function setUp() {
    const runtime = new ManualRuntime();
    const counts = { invalidations: 0, reused: 0 };
    const admission = new NearAdmission(directAdmission, counts, runtime);
    /** Each entry begins with a miss, and is invalidated after `hits` hits. */
    const invalidate = (count: number, hits: number, name = (_i: number) => "hot") => {
      for (let i = 0; i < count; i++) {
        admission.admits("", name(i));
        counts.reused += hits;
        counts.invalidations++;
        admission.invalidated("", name(i), hits);
      }
    };
    const admitted = (name: string, reads: number) =>
      Array.from({ length: reads }, () => admission.admits("", name)).filter(Boolean).length;
    let next = 0;
    const admittedOfNew = (reads: number) =>
      Array.from({ length: reads }, () => admitted(`new:${next++}`, 1)).filter(Boolean).length;
    return { admission, invalidate, admitted, admittedOfNew, runtime, counts };
  }

  test("near-cache admission is unaffected by occasional writes and by entries with enough hits", () => {
    const { invalidate, admitted, runtime } = setUp();
    for (let second = 0; second < 20; second++) {
      runtime.stall(1_000);
      invalidate(90, 0);
      expect(admitted("hot", 10)).toBe(10);
    }
    invalidate(10_000, usefulHits);
    expect(admitted("hot", 10)).toBe(10);
  });

  test("a key that is written too often bypasses the near cache for a while, and others don't if hits outweigh the waste", () => {
    const { invalidate, admitted, counts } = setUp();
    counts.reused += 100_000;
    invalidate(512, 1);
    expect([admitted("stable", 10), admitted("hot", 1_000), admitted("hot", 1)]).toEqual([10, 0, 1]);
  });

  test("a key whose entries usually get enough hits stays admitted when some are invalidated early", () => {
    const { invalidate, admitted } = setUp();
    for (let i = 0; i < 1_000; i++) {
      invalidate(1, 100);
      invalidate(3, 0);
    }
    expect(admitted("hot", 10)).toBe(10);
  });

  test("wasted entries on many keys restrict admission to repeated keys for five seconds, and again if the waste resumes", async () => {
    const { invalidate, admitted, admittedOfNew, runtime } = setUp();
    for (const repeated of ["session:1", "session:2"]) {
      invalidate(512, 1, (i) => `key:${i}`);
      await runtime.advance(4_999);
      expect([admittedOfNew(2_048), admitted(repeated, usefulHits + 1) > 0]).toEqual([0, true]);
      await runtime.advance(1);
      expect([admittedOfNew(10), admitted("key:200", 10)]).toEqual([10, 10]);
    }
  });

  test("admission rises before a restriction ends if hits outweigh the waste", () => {
    const { invalidate, admittedOfNew, counts } = setUp();
    invalidate(512, 1, (i) => `key:${i}`);
    counts.reused += 512 * usefulHits;
    expect([admittedOfNew(511), admittedOfNew(2_048)]).toEqual([0, 2_048]);
  });

  test("values that are evicted before they are read again reduce admission", () => {
    const { admission, admittedOfNew, runtime } = setUp();
    for (let i = 0; i < 3_000; i++) if (admittedOfNew(1) === 1) admission.ended(runtime.nowMs);
    expect(admittedOfNew(2_048)).toBe(0);
  });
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

/** A FIFO near cache on a virtual clock. Like the real one, it counts a write at once, but removes the entry only at the key's next read. */
class Model {
  readonly #reader = { invalidations: 0, reused: 0 };
  readonly #entries = new Map<string, { hits: number; isValid: boolean; atMs: number }>();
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
    this.#admission = new NearAdmission(directAdmission, this.#reader, {
      after,
      monotonicMs: () => this.#nowMs,
    });
    this.#capacity = capacity;
  }

  /** Applies a load, whose rates are per second, and counts the decisions on its misses. */
  run(seconds: number, { reads, writes = 0, key }: Load) {
    this.#counts = { admitted: 0, refused: 0 };
    for (let step = 0; step < seconds * 20; step++) {
      for (let i = 0; i < (reads + writes) / 20; i++) {
        const name = key(this.#random());
        if (this.#random() * (reads + writes) < reads) this.#read(name);
        else this.#write(name);
      }
      this.#nowMs += 50;
      const due = this.#timers.filter(({ atMs }) => atMs <= this.#nowMs);
      this.#timers = this.#timers.filter(({ atMs }) => atMs > this.#nowMs);
      for (const timer of due) timer.run();
    }
    return this.#counts;
  }

  #write(name: string): void {
    const entry = this.#entries.get(name);
    if (!entry?.isValid) return;
    entry.isValid = false;
    this.#reader.invalidations++;
  }

  #read(name: string): void {
    const entry = this.#entries.get(name);
    if (entry?.isValid) {
      entry.hits++;
      this.#reader.reused++;
      return;
    }
    if (entry !== undefined) this.#admission.invalidated("", name, entry.hits);
    this.#entries.delete(name);
    if (!this.#admission.admits("", name)) {
      this.#counts.refused++;
      return;
    }
    this.#counts.admitted++;
    this.#entries.set(name, { hits: 0, isValid: true, atMs: this.#nowMs });
    if (this.#entries.size <= this.#capacity) return;
    const [oldestName, { atMs }] = this.#oldest.next().value!;
    this.#entries.delete(oldestName);
    this.#admission.ended(atMs);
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

/** Several libraries share one real owner. The tests decide when time passes, and what becomes of each request. */
import * as fc from "fast-check";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../../base/errors.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import type { Done } from "../../node/protocol/answers.ts";
import { createTestCache, type TestCache } from "../../testing.ts";
import { Cache } from "../cache.ts";
import { Codec } from "../encoding/codec.ts";
import { DirectNode } from "../node/direct-node.ts";
import type { RateLimitOptions } from "../rate-limiting.ts";
import { Host } from "../requests/host.ts";

const fates = ["answered", "refused", "request lost", "reply lost"] as const;
/** The allowance of each of four processes is 25. */
const general = { limit: 1_000, window: "1h", tolerance: 0.1, name: "general" } as const;
const counterKey = "rate-limit:3600000/general:ip";

let owner: TestCache;
let runtime: ManualRuntime;
/** Without memory for early calls, a process learns a window with its first call. Tests of a known window rely on that. */
let hasEarlyCalls: boolean;
beforeEach(async () => {
  hasEarlyCalls = false;
  owner = await createTestCache();
  // Waits until every partition is active, so that requests are executed as they arrive.
  await owner.clear({ all: true });
  runtime = new ManualRuntime();
});
afterEach(() => owner.close());

class Process extends DirectNode {
  readonly host = new Host(this);
  readonly cache = new Cache(this.host, { codec: new Codec({}) });
  requests = 0;
  fate: (typeof fates)[number] = "answered";
  /** Carries a request or a reply. */
  carry = (arrive: () => void): unknown => arrive();

  constructor() {
    super({ node: owner.node, runtime, release: async () => {} });
    if (!hasEarlyCalls) this.host.counters.reserveCalls = () => false;
  }

  override get nodeCount(): number {
    return 4;
  }

  override execute<R extends Result>(request: Request<R>, done: Done<R>): void;
  override execute(request: Request, done: Done): void {
    const { fate } = this;
    const outcome = fate === "refused" ? "none" : "unknown";
    const fail = () => done(new RingcacheError("DEADLINE_EXCEEDED", fate, { outcome }), null, "");
    const reply: Done = (...answer) => void this.carry(fate === "answered" ? () => done(...answer) : fail);
    this.requests++;
    this.carry(fate === "refused" || fate === "request lost" ? fail : () => super.execute(request, reply));
  }

  /** Makes calls one after the other, and returns how many were allowed. */
  async allowed(calls: number, options: Partial<RateLimitOptions> = {}, key = "ip"): Promise<number> {
    let count = 0;
    for (let i = 0; i < calls; i++)
      count += Number((await this.cache.rateLimit(key, { ...general, ...options })).allowed);
    return count;
  }
}

function advance(ms: number): Promise<void> {
  owner.advance(ms / 1_000);
  return runtime.advance(ms);
}

test("without early calls, a process with a tolerance sends its first call, and then one after each allowance", async () => {
  const one = new Process();
  const first = await one.cache.rateLimit("ip", general);
  expect(await one.cache.rateLimit("ip", general)).toEqual({ ...first, remaining: 998 });
  expect([await one.allowed(24), one.requests, await owner.get(counterKey)]).toEqual([24, 1, 1]);
  expect([await one.allowed(1), one.requests, await owner.get(counterKey)]).toEqual([1, 2, 27]);
  expect(await one.allowed(2_000)).toBe(973);
});

test.each([{ tolerance: 0 }, { tolerance: undefined }, { limit: 39 }])(
  "every allowed call is exact with %o",
  async (options) => {
    const one = new Process();
    expect([await one.allowed(30, options), one.requests, await owner.get(counterKey)]).toEqual([30, 30, 30]);
  },
);

test("a key over its limit is denied locally, and a reset takes effect within a second", async () => {
  const one = new Process();
  expect([await one.allowed(500, { limit: 2 }), one.requests]).toEqual([2, 2]);
  await advance(1_000);
  expect([await one.allowed(500, { limit: 2 }), one.requests, await owner.get(counterKey)]).toEqual([
    0, 3, 2,
  ]);
  await owner.delete(counterKey);
  await advance(1_000);
  expect(await one.allowed(500, { limit: 2 })).toBe(2);
});

test("only one of many concurrent denied calls checks the counter again", async () => {
  const one = new Process();
  await one.allowed(1, { limit: 1 });
  await advance(950);
  await Promise.all(Array.from({ length: 100 }, () => one.allowed(1, { limit: 1 })));
  expect(one.requests).toBe(2);
});

test("a local denial ends with its window, even if the owner's reply was slow", async () => {
  const one = new Process();
  const transit: (() => void)[] = [];
  one.carry = (arrive) => transit.push(arrive);
  const first = one.allowed(1, { limit: 1, window: "500ms" });
  transit.shift()!();
  await advance(500);
  one.carry = (arrive) => arrive();
  transit.shift()!();
  expect([await first, await one.allowed(5, { limit: 1, window: "500ms" })]).toEqual([1, 1]);
});

test("a late reply with a low count gives no allowance to a process that has seen the limit", async () => {
  const one = new Process();
  const transit: (() => void)[] = [];
  one.carry = (arrive) => transit.push(arrive);
  const first = one.allowed(1);
  transit.shift()!();
  one.carry = (arrive) => arrive();
  expect(await one.allowed(999)).toBe(999);
  transit.shift()!();
  expect([await first, await one.allowed(50)]).toEqual([1, 0]);
});

test("a report neither creates a counter nor adds to a later window", async () => {
  const [early, late] = [new Process(), new Process()];
  for (const each of [early, late]) await each.allowed(10);
  await owner.delete(counterKey);
  early.host.counters.close();
  await advance(1);
  expect([early.requests, await owner.has(counterKey)]).toEqual([2, false]);
  await early.allowed(1);
  late.host.counters.close();
  expect([late.requests, await owner.get(counterKey)]).toEqual([2, 1]);
});

test("unreported calls are sent after a minute, unless their window has ended, and no timer outlasts the windows", async () => {
  const one = new Process();
  await one.allowed(10);
  await one.allowed(10, { window: "1m" });
  await advance(59_000);
  expect(one.requests).toBe(2);
  await advance(1_000);
  expect([one.requests, await owner.get(counterKey)]).toEqual([3, 10]);
  await advance(3_700_000);
  expect([one.requests, runtime.timers]).toEqual([3, 0]);
});

test.each([
  ["refused", 27],
  ["request lost", 2],
  ["reply lost", 28],
] as const)("a failed report (%s) frees no allowance, and is counted at most once", async (fate, count) => {
  const one = new Process();
  await one.allowed(1);
  one.fate = fate;
  expect(await one.allowed(25)).toBe(25);
  await advance(300_000);
  await expect(one.allowed(1)).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  one.fate = "answered";
  expect([await one.allowed(1), await owner.get(counterKey)]).toEqual([1, count]);
});

test("with failFast, an open circuit fails the calls beyond the allowance, and loses no report", async () => {
  const one = new Process();
  const take = () => one.cache.namespace("fast", { failFast: true }).rateLimit("ip", general);
  await take();
  one.host.breaker.isOpen = () => true;
  for (let i = 0; i < 25; i++) await take();
  await expect(take()).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  one.host.breaker.isOpen = () => false;
  await take();
  expect([one.requests, await owner.get(`fast:${counterKey}`)]).toEqual([2, 27]);
});

test("different limits of one name share a local counter, but other names and namespaces don't", async () => {
  const one = new Process();
  expect([await one.allowed(20), await one.allowed(20, { limit: 30 }), await one.allowed(1_000)]).toEqual([
    20, 10, 970,
  ]);
  expect(await one.allowed(1, { name: "other" })).toBe(1);
  expect(await one.cache.namespace("other").rateLimit("ip", general)).toMatchObject({ remaining: 999 });
});

test("a local call checks its signal and timeout, and a counter that isn't a number is an error", async () => {
  const one = new Process();
  await one.allowed(1);
  await expect(one.allowed(1, { signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED" });
  await expect(one.allowed(1, { timeout: -1 })).rejects.toMatchObject({ code: "OPTION_INVALID" });
  await owner.set(`${counterKey}2`, "text");
  for (const _ of [1, 2])
    await expect(one.allowed(1, {}, "ip2")).rejects.toMatchObject({ code: "FIELD_INVALID" });
});

test("long keys are exact, and 10,000 counters are reported within two minutes", async () => {
  const one = new Process();
  expect([await one.allowed(5, {}, "x".repeat(256)), one.requests]).toEqual([5, 5]);
  for (let i = 0; i < 10_000; i++) await one.allowed(2, {}, `${i}`);
  one.requests = 0;
  await advance(120_000);
  expect(one.requests).toBe(10_000);
});

test("a test cache ignores the tolerance, so a reset takes effect at once", async () => {
  for (const _ of [1, 2]) {
    expect(await owner.rateLimit("ip", { ...general, limit: 1 })).toMatchObject({ allowed: true });
    await owner.clear({ all: true });
  }
});

test.each(["without", "with"])(
  "%s early calls, the bound holds and no call within the limit is denied, however requests are reordered or lost",
  async (preposition) => {
    hasEarlyCalls = preposition === "with";
    const options = { ...general, limit: 60, tolerance: 0.2 };
    const step = fc.record({
      process: fc.nat(3),
      calls: fc.nat(4),
      fate: fc.oneof({ weight: 4, arbitrary: fc.constant(fates[0]) }, fc.constantFrom(...fates)),
      arrivals: fc.array(fc.nat(), { maxLength: 8 }),
    });
    const steps = fc.array(step, { minLength: 80, maxLength: 80 });
    const property = fc.property(steps, steps, async (first, second) => {
      const processes = Array.from({ length: 4 }, () => new Process());
      const transit: (() => void)[] = [];
      for (const each of processes) each.carry = (arrive) => transit.push(arrive);
      for (const window of [first, second]) {
        const verdicts: Promise<string>[] = [];
        const denial = () => (verdicts.length > options.limit ? "denied" : "denied early");
        const call = (one: Process) =>
          one.allowed(1, options).then(
            (count) => (count === 1 ? "allowed" : denial()),
            () => "failed",
          );
        for (const { process, calls, fate, arrivals } of window) {
          processes[process]!.fate = fate;
          verdicts.push(...Array.from({ length: calls }, () => call(processes[process]!)));
          arrivals.forEach((at) => void transit.splice(at % transit.length, 1)[0]?.());
          await new Promise(setImmediate);
        }
        while (transit.length > 0) transit.pop()!();
        const all = await Promise.all(verdicts);
        expect(all).not.toContain("denied early");
        expect(all.filter((verdict) => verdict === "allowed").length).toBeLessThanOrEqual(72);
        expect(await owner.get(counterKey)).toBeLessThanOrEqual(all.length);
        owner.advance("1h");
        runtime.stall(3_600_000);
      }
    });
    await fc.assert(property, { numRuns: 40 });
  },
);

describe("with early calls", () => {
  const minute = { window: "1m" } as const;
  const fourProcesses = () => Array.from({ length: 4 }, () => new Process());
  /** Like `advance`, without the sweeps. */
  const skip = (ms: number) => {
    owner.advance(`${ms}ms`);
    runtime.stall(ms);
  };
  beforeEach(() => {
    hasEarlyCalls = true;
  });

  test("a subject within its allowance never causes a message or a counter, and is then forgotten", async () => {
    const one = new Process();
    for (let i = 0; i < 200; i++) {
      expect(await one.allowed(1, minute)).toBe(1);
      await advance(2_500);
    }
    await advance(70_000);
    expect([one.requests, runtime.timers, (await owner.keys().next()).done]).toEqual([0, 0, true]);
  });

  test.each(["1h", "3650d"] as const)(
    "the call after the allowance reports the early ones, in a window of %s",
    async (window) => {
      const one = new Process();
      const first = await one.cache.rateLimit("ip", { ...general, window });
      skip(600_000);
      expect([await one.allowed(24, { window }), one.requests]).toEqual([24, 0]);
      expect(await one.cache.rateLimit("ip", { ...general, window })).toEqual({ ...first, remaining: 974 });
      expect([await one.allowed(25, { window }), one.requests]).toEqual([25, 1]);
    },
  );

  test("a crowd of 150,000 sends nothing, and subjects beyond the table's memory are exact until it has room", async () => {
    const one = new Process();
    let subjects = 0;
    while (one.requests === 0) await one.allowed(1, minute, `2001:db8:${subjects++}::/56`);
    expect(subjects).toBeGreaterThan(150_000);
    expect(subjects).toBeLessThan(200_000);
    expect([await one.allowed(5, minute, "x".repeat(40)), one.requests]).toEqual([5, 6]);
    await advance(70_000);
    expect([await one.allowed(5, minute, "x".repeat(40)), one.requests]).toEqual([5, 6]);
  });

  test.each<[string, (cache: Cache) => Promise<unknown>, number]>([
    ["delete", (cache) => cache.delete(counterKey), 1_000],
    ["deleteMany", (cache) => cache.deleteMany([counterKey]), 1_000],
    ["a clear of everything", (cache) => cache.clear({ all: true }), 1_000],
    ["a clear of cached values", (cache) => cache.clear(), 990],
    ["a clear of another namespace", (cache) => cache.namespace("other").clear({ all: true }), 990],
  ])("%s treats the process's early calls as it treats the counter", async (_, remove, left) => {
    const one = new Process();
    await one.allowed(10);
    await remove(one.cache);
    expect(await one.allowed(1_100)).toBe(left);
  });

  test("a subject that is over its limit gains no allowance by pausing", async () => {
    const one = new Process();
    expect(await one.allowed(1_001)).toBe(1_000);
    await advance(600_000);
    expect(await one.allowed(50)).toBe(0);
  });

  test.each([0, 0.1])(
    "early calls can't start a window that overlaps one begun with tolerance %d",
    async (tolerance) => {
      const [first, ...others] = fourProcesses();
      await first!.allowed(1, { ...minute, tolerance });
      await first!.allowed(1_000, minute);
      for (const each of others) {
        skip(15_000);
        await each.allowed(1, minute);
      }
      const allowed: number[] = [];
      for (const each of others) {
        skip(15_001);
        allowed.push(await each.allowed(1_100, minute));
      }
      expect(allowed).toEqual([1_000, 24, 24]);
    },
  );

  test.each([
    ["refused", 26],
    ["request lost", 1],
    ["reply lost", 27],
  ] as const)(
    "a failed report of early calls (%s) frees no allowance, and is counted at most once",
    async (fate, count) => {
      const one = new Process();
      one.fate = fate;
      expect(await one.allowed(25)).toBe(25);
      await expect(one.allowed(1)).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
      one.fate = "answered";
      expect([await one.allowed(1), await owner.get(counterKey)]).toEqual([1, count]);
    },
  );

  test("early calls aren't counted if the clock has gone back, because their age is unknown", async () => {
    const one = new Process();
    await one.allowed(10);
    runtime.wallOffsetMs -= 7_200_000;
    expect([await one.allowed(1), await owner.get(counterKey)]).toEqual([1, 1]);
  });

  const options = { ...minute, limit: 40, tolerance: 0.5 };
  const bursts = fc.array(
    fc.record({
      process: fc.nat(3),
      pauseMs: fc.oneof(fc.nat(3_000), fc.nat(20_000), fc.nat(70_000)),
      calls: fc.oneof({ weight: 3, arbitrary: fc.nat(5) }, fc.nat(60)),
    }),
    { minLength: 60, maxLength: 60 },
  );

  test("a subject that calls one process gets the answers of the exact limit", async () => {
    const property = fc.property(bursts, async (steps) => {
      const one = new Process();
      for (const { pauseMs, calls } of steps) {
        skip(pauseMs);
        for (let i = 0; i < calls; i++) {
          const exact = await one.cache.rateLimit("exact", { ...options, tolerance: 0 });
          expect(await one.cache.rateLimit("ip", options)).toEqual(exact);
        }
      }
      skip(200_000);
    });
    await fc.assert(property, { numRuns: 15 });
  });

  test("with slow starts and floods in any processes, windows don't overlap, and both bounds hold in each", async () => {
    const property = fc.property(bursts, async (steps) => {
      const processes = fourProcesses();
      const made: { atMs: number; allowed: boolean }[] = [];
      const callsUntil = (endMs: number) => made.filter(({ atMs }) => atMs >= endMs - 60_000 && atMs < endMs);
      const ends = new Set<number>();
      for (const { process, pauseMs, calls } of steps) {
        skip(pauseMs);
        const { cache } = processes[process]!;
        for (let i = 0; i < calls; i++) {
          const { allowed, resetAt } = await cache.rateLimit("ip", options);
          if (!allowed) expect(callsUntil(resetAt).length).toBeGreaterThanOrEqual(40);
          made.push({ atMs: runtime.wallMs(), allowed });
        }
        const counter = await cache.entry("rate-limit:60000/general:ip");
        if (counter?.isStale === false) ends.add(counter.expiresAt!);
      }
      for (const [i, endMs] of [...ends].entries())
        expect(endMs - ([...ends][i - 1] ?? 0)).toBeGreaterThanOrEqual(60_000);
      // An exact limit would have begun with the first call.
      for (const endMs of [...ends, made[0]!.atMs + 60_000])
        expect(callsUntil(endMs).filter(({ allowed }) => allowed).length).toBeLessThanOrEqual(60);
      skip(200_000);
    });
    await fc.assert(property, { numRuns: 30 });
  });
});

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import { createTestCache } from "../testing.ts";

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();

  test("denied calls don't count, so a tenant that raises its limit from 10 to 100 has 90 calls left", async () => {
    const cache = await cluster.open({ partitions: 4 });
    for (const tolerance of [0, 0.1]) {
      const allowed = async (limit: number) => {
        let count = 0;
        for (let i = 0; i < 120; i++)
          count += Number(
            (await cache.rateLimit(`${tolerance}`, { name: "plan", limit, window: "1h", tolerance })).allowed,
          );
        return count;
      };
      expect([await allowed(10), await allowed(100)]).toEqual([10, 90]);
    }
    expect(await cache.metrics()).toContain(
      'ringcache_rate_limit_calls_total{limit="plan",outcome="denied"} 280',
    );
  });

  test("concurrent calls of different costs use up the limit exactly", async () => {
    const cache = await cluster.open({ role: "client", partitions: 4 });
    const costs = Array.from({ length: 200 }, (_, i) => [7, 40, 1][i % 3]!);
    const results = await Promise.all(
      costs.map((cost) => cache.rateLimit("costs", { limit: 100, window: "1h", cost })),
    );
    expect(costs.reduce((sum, cost, i) => sum + (results[i]!.allowed ? cost : 0), 0)).toBe(100);
  });

  test("with a tolerance, one process allows the costs that fit, and can read and reset its unreported calls", async () => {
    const cache = await cluster.open({ role: "client", partitions: 4 });
    const plan = { name: "tokens", limit: 1_000, window: "1h", tolerance: 0.2 } as const;
    await cache.rateLimit("a", { ...plan, cost: 5 });
    expect(await cache.peekRateLimit("a", plan)).toMatchObject({ allowed: true, remaining: 995 });
    await cache.resetRateLimit("a", plan);
    let spent = 0;
    for (let i = 0; i < 300; i++) {
      const cost = [3, 90, 1][i % 3]!;
      const fits = spent + cost <= plan.limit;
      expect((await cache.rateLimit("a", { ...plan, cost })).allowed).toBe(fits);
      if (fits) spent += cost;
    }
    expect(await cache.peekRateLimit("a", plan)).toMatchObject({ allowed: false, remaining: 0 });
  });
});

test("calls, reads and resets of a limit agree with a model", async () => {
  const cache = await createTestCache();
  const step = fc.record({
    does: fc.constantFrom("call", "call", "call", "peek", "reset", "wait"),
    cost: fc.nat(7),
  });
  let runs = 0;
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 30 }),
      fc.constantFrom("named", undefined),
      async (steps, name) => {
        const key = `${++runs}`;
        let [count, leftSeconds] = [0, 0];
        for (const { does, cost } of steps) {
          const options = { name, limit: 6, window: 10, cost };
          const allowed = count + cost <= 6;
          if (does === "reset") await cache.resetRateLimit(key, options);
          if (does === "wait") cache.advance(cost);
          leftSeconds = does === "reset" ? 0 : Math.max(leftSeconds - (does === "wait" ? cost : 0), 0);
          if (leftSeconds === 0) count = 0;
          if (does === "call" && allowed) [count, leftSeconds] = [count + cost, leftSeconds || 10];
          if (does !== "call" && does !== "peek") continue;
          const result = await (does === "call"
            ? cache.rateLimit(key, options)
            : cache.peekRateLimit(key, options));
          const { resetAt } = await cache.peekRateLimit("never called", options);
          expect(result).toEqual({
            allowed,
            remaining: 6 - count,
            resetAt: resetAt - (10 - (leftSeconds || 10)) * 1_000,
          });
        }
      },
    ),
  );
});

test.each([-1, 0.5, "2", Number.NaN, null])("the cost %o is refused", async (cost) => {
  const cache = await createTestCache();
  await expect(cache.rateLimit("a", { limit: 5, window: 1, cost: cost as never })).rejects.toThrow(
    "cost must be a whole number",
  );
});

test("an unlimited plan allows every call, and counts them for a later limit", async () => {
  const cache = await createTestCache();
  const plan = { name: "plan", window: 60, cost: 40 };
  expect(await cache.rateLimit("a", { ...plan, limit: Infinity })).toMatchObject({
    allowed: true,
    remaining: Infinity,
  });
  expect(await cache.peekRateLimit("a", { ...plan, limit: 100 })).toMatchObject({ remaining: 60 });
});

test.each([0, 0.1])(
  "a named limit whose window is the time until midnight is refused, with a tolerance of %d",
  async (tolerance) => {
    const cache = await createTestCache();
    const outcomes: unknown[] = [];
    for (let i = 0; i < 20; i++) {
      const call = cache.rateLimit("alice", { name: "daily", limit: 2, window: 40_000 - i, tolerance });
      outcomes.push(await call.then(({ allowed }) => allowed).catch(({ code }) => code));
      cache.advance(1);
    }
    expect(outcomes).toEqual([true, ...Array(19).fill("OPTION_INVALID")]);
  },
);

test.each([
  ["without a name", undefined, 1, () => "alice", 1],
  ["for different keys", "daily", 1, (i: number) => `user ${i}`, 2],
  ["in calls that are hours apart", "daily", 10_000, () => "alice", 2],
])("a window that is the time until midnight is refused %s", async (_, name, step, keyOf, allowed) => {
  const cache = await createTestCache();
  const outcomes: unknown[] = [];
  for (let i = 0; i < 8; i++) {
    const call = cache.rateLimit(keyOf(i), { ...(name && { name }), limit: 2, window: 80_000 - i * step });
    outcomes.push(await call.then(({ allowed }) => allowed).catch(({ code }) => code));
    cache.advance(step);
  }
  expect(outcomes).toEqual([...Array(allowed).fill(true), ...Array(8 - allowed).fill("OPTION_INVALID")]);
});

test("one name can have several constant windows, as better-auth gives its routes", async () => {
  const cache = await createTestCache();
  for (let i = 0; i < 200; i++) {
    for (const [key, window] of [
      ["alice", 60],
      ["alice", 10],
      ["alice", 2],
      ["alice", 1],
      ["bob", 58],
    ] as const)
      await cache.rateLimit(key, { name: "auth", limit: 1_000, window });
    cache.advance(i % 2 === 0 ? 0.5 : i % 61);
  }
  expect((await cache.rateLimit("carol", { name: "auth", limit: 3, window: 10 })).remaining).toBe(2);
});

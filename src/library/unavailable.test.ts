/** Tests the library while the owner of its keys is unavailable. */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type Cache, createCache, Embedded, type Factory } from "../index.ts";

let cache: Cache<{ n: number }>;
let open: () => void;
beforeAll(async () => {
  const opened = new Promise<void>((resolve) => (open = resolve));
  cache = await createCache({ coordination: new Embedded(), requestDeadlineMs: 50, onOwn: () => opened });
});
afterAll(async () => {
  open();
  await cache.close();
});

const warned: { event?: unknown }[] = [];
const ignored = (): void => {};
const log = {
  ...{ debug: ignored, info: ignored, error: ignored },
  warn: (fields: object): void => void warned.push(fields),
};

const callers = 100;

/**
 * Makes many concurrent calls, and returns their results and the number of factory calls. The factory
 * finishes only when all other callers are waiting for it.
 */
async function ask(key: string, factory: Factory<{ n: number }>) {
  const counts = cache.node.namespaces.of("");
  const waits = counts.waits + callers - 1;
  let count = 0;
  const make: Factory<{ n: number }> = async (context) => {
    count++;
    while (counts.waits < waits) await new Promise((resolve) => setTimeout(resolve, 1));
    return await factory(context);
  };
  const asked = Array.from({ length: callers }, () => cache.getOrSet(key, make));
  return { answers: await Promise.allSettled(asked), count };
}

test("while the cache is unavailable, local callers share one factory call, and each gets its own object", async () => {
  const { answers, count } = await ask("k", () => ({ n: 1 }));
  const values = answers.map((answer) => answer.status === "fulfilled" && answer.value);
  expect([count, new Set(values).size]).toEqual([1, callers]);
  for (const value of values) expect(value).toEqual({ n: 1 });
  expect(await ask("none", () => undefined)).toMatchObject({ count: 1 });
  const failing = await ask("fails", () => {
    throw new TypeError("no such row");
  });
  expect(failing.count).toBe(1);
  for (const answer of failing.answers) {
    expect(answer).toMatchObject({ reason: { code: "FACTORY_FAILED", cause: new TypeError("no such row") } });
  }
  // A skipped value isn't shared with other callers.
  expect(await ask("skipped", ({ skip }) => skip({ n: 1 }))).toMatchObject({ count: callers });
});

test("loaded values that can't be stored are counted, and logged with the reason", async () => {
  const counts = cache.node.namespaces.of("prices");
  const prices = cache.namespace<unknown>("prices");
  expect(await prices.getOrSet("unreachable", () => 1)).toBe(1);
  expect(counts).toMatchObject({ loads: 1, failedLoads: 0, unstored: 1 });
  const other = await createCache({ coordination: new Embedded(), log });
  expect(await other.getOrSet("no JSON", () => /a/)).toEqual(/a/);
  expect(await other.getOrSet("no JSON", () => /a/)).toEqual(/a/);
  expect(await other.getOrSet("skipped", ({ skip }) => skip(1))).toBe(1);
  expect(other.node.namespaces.of("")).toMatchObject({ loads: 3, unstored: 2 });
  await other.close();
  const [line, ...more] = warned.filter(({ event }) => event === "values-unstored");
  expect([line, more]).toEqual([
    {
      event: "values-unstored",
      namespace: "",
      values: 1,
      error: `the value can't be serialized as JSON: it is a RegExp`,
    },
    [],
  ]);
});

test("with whenUnavailable set to throw, getOrSet rejects instead of running the factory", async () => {
  const asked = cache.getOrSet("k", () => ({ n: 1 }), { whenUnavailable: "throw" });
  await expect(asked).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "none" });
});

test("a call's timeout rejects it even if the node never responds", async () => {
  const never = vi.spyOn(cache.node, "execute").mockImplementation(() => {});
  const read = cache.get("k", { timeout: "20ms" });
  await expect(read).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "none" });
  const write = cache.set("k", { n: 1 }, { timeout: "20ms" });
  await expect(write).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "unknown" });
  never.mockRestore();
});

test("nested loads of the same key share one fallback while the cache is unavailable", async () => {
  const counts = cache.node.namespaces.of("");
  const waits = counts.waits + callers - 1;
  const inner = vi.fn(async () => {
    await expect.poll(() => counts.waits).toBeGreaterThanOrEqual(waits);
    return { n: 1 };
  });
  const keys = Array.from({ length: callers }, (_, i) => `outer ${i}`);
  const values = await Promise.all(
    keys.map((key) => cache.getOrSet(key, () => cache.getOrSet("inner", inner))),
  );
  expect(values).toEqual(keys.map(() => ({ n: 1 })));
  // Callers that arrive during a load share the next one.
  expect(inner.mock.calls.length).toBeLessThanOrEqual(2);
});

test("two fallbacks that wait for each other's key load it themselves", async () => {
  let started = 0;
  const load = (own: string, other: string) =>
    cache.getOrSet(
      own,
      async () => {
        started++;
        await expect.poll(() => started, { interval: 1 }).toBe(2);
        return await cache.getOrSet(other, () => ({ n: 1 }));
      },
      { hardTimeout: 8 },
    );
  expect(await Promise.all([load("x", "y"), load("y", "x")])).toEqual([{ n: 1 }, { n: 1 }]);
});

import { AsyncLocalStorage } from "node:async_hooks";
import { describe, expect, test } from "vitest";
import { sleep } from "../../src/base/runtime.ts";
import type { Cache } from "../../src/library/cache.ts";
import type { SetOptions } from "../../src/library/options/entry-options.ts";
import type { ClusterOptions } from "../simulation/cluster.ts";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";

const add = (value = 0) => value + 1;

describe.each(placements)("update with a node $name", ({ threads }) => {
  async function start(options: Partial<ClusterOptions> = {}) {
    const quiet = await quietCluster(4, { threads, ...options });
    const { sim } = quiet.cluster;
    const caches = quiet.caches.map((cache) => cache.namespace<number>("n", { serializer: "json" }));
    const pause = (ms: number) => sleep(quiet.nodes[0]!.process.runtime, ms);
    /** Keeps updating the key until `stop`, which resolves with the calls of each caller. */
    function contend(
      callers: readonly Cache<number>[],
      call = (cache: Cache<number>): Promise<unknown> => cache.update("k", add),
    ) {
      let isOver = false;
      let slowestMs = 0;
      const running = callers.map(async (cache) => {
        let calls = 0;
        for (; !isOver; calls++) {
          const fromMs = sim.nowMs;
          await call(cache);
          slowestMs = Math.max(slowestMs, sim.nowMs - fromMs);
        }
        return calls;
      });
      return {
        slowestMs: () => slowestMs,
        stop() {
          isOver = true;
          return quiet.settle(Promise.all(running));
        },
      };
    }
    /** Starts `count` updates, `gapMs` apart. Each run of a callback awaits `runMs()`. Fails unless all are applied once. */
    async function offer(count: number, gapMs: number, runMs: () => number) {
      let runs = 0;
      const next = async (value?: number) => {
        runs++;
        await pause(runMs());
        return add(value);
      };
      const calls = Array.from({ length: count }, async (_, i) => {
        await pause(i * gapMs);
        const fromMs = sim.nowMs;
        await caches[i % 4]!.update("k", next);
        return sim.nowMs - fromMs;
      });
      const sortedMs = (await quiet.settle(Promise.all(calls))).sort((a, b) => a - b);
      expect(await quiet.settle(caches[0]!.get("k"))).toBe(count);
      const atMs = (share: number) => sortedMs[Math.ceil(share * count) - 1]!;
      return { runs, medianMs: atMs(0.5), p90Ms: atMs(0.9), slowestMs: atMs(1) };
    }
    return { ...quiet, sim, caches, cache: caches[0]!, pause, contend, offer };
  }
  const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b);
  const times = <T>(count: number, all: readonly T[]) => all.flatMap((one) => Array<T>(count).fill(one));

  test("64 callers in four processes get equal shares of one key, in few writes", async () => {
    const { caches, cache, contend, settle, wait, writes } = await start();
    const load = contend(times(16, caches));
    await wait(300);
    const calls = await load.stop();
    expect(await settle(cache.get("k"))).toBe(sum(calls));
    expect(Math.min(...calls)).toBeGreaterThan(0.8 * Math.max(...calls));
    expect(writes()).toBeLessThan(sum(calls) / 12);
  });

  test.each<[string, (cache: Cache<number>) => Promise<number | undefined>]>([
    ["async callbacks", (cache) => cache.update("k", async (value) => add(value))],
    ["callbacks that return a promise", (cache) => cache.update("k", (value) => Promise.resolve(add(value)))],
    ["a short timeout", (cache) => cache.update("k", add, { timeout: "20ms" })],
    ["a signal", (cache) => cache.update("k", add, { signal: new AbortController().signal })],
    ["a namespace per call", (cache) => cache.namespace<number>("inner").update("k", add)],
  ])("no caller with %s starves, and each gets another result", async (_, call) => {
    const { caches, contend, wait } = await start();
    const results: (number | undefined)[] = [];
    const load = contend(times(8, caches), async (cache) => results.push(await call(cache)));
    await wait(300);
    const calls = await load.stop();
    expect(Math.min(...calls)).toBeGreaterThan(0.25 * Math.max(...calls));
    expect(results.sort((a, b) => a! - b!)).toEqual(results.map((_, i) => i + 1));
  });

  test("no update fails while event loops are blocked for longer than a turn", async () => {
    const { caches, cache, nodes, contend, settle, wait } = await start();
    const load = contend(times(4, caches));
    for (let i = 0; i < 12; i++) {
      await wait(7);
      nodes[i % 4]!.process.pause();
      await wait(400);
      nodes[i % 4]!.process.resume();
    }
    const calls = await load.stop();
    expect(await settle(cache.get("k"))).toBe(sum(calls));
  });

  test("updates wait through the death of the key's owner, and each is applied once", async () => {
    const { caches, cluster, nodes, contend, settle, wait } = await start();
    const owner = nodes.findIndex(({ id }) => id === nodes[0]!.cache!.ring.nodeFor("n:k"));
    const others = caches.toSpliced(owner, 1);
    const load = contend(times(4, others));
    await wait(50);
    cluster.kill(nodes[owner]!);
    await wait(50);
    const calls = await load.stop();
    expect(await settle(others[0]!.get("k"))).toBe(sum(calls));
  });

  test("an async callback that takes 10 ms gets its turn among synchronous ones", async () => {
    const { caches, cache, contend, pause, settle } = await start();
    const load = contend(caches);
    let runs = 0;
    const next = async (value?: number) => {
      runs++;
      await pause(10);
      return add(value);
    };
    await settle(cache.update("k", next));
    await load.stop();
    expect(runs).toBeLessThanOrEqual(2);
  });

  // The bounds are about 10% above the results of an optimistic loop with a random backoff.
  test.each([
    { perSecond: 18, medianMs: 150, p90Ms: 650 },
    { perSecond: 30, medianMs: 350, p90Ms: 2_300 },
  ])("$perSecond updates a second with callbacks of 10 to 100 ms build no queue", async (bounds) => {
    const { offer, sim } = await start();
    const { medianMs, p90Ms } = await offer(360, 1_000 / bounds.perSecond, () => 10 + 90 * sim.random.next());
    expect(medianMs).toBeLessThan(bounds.medianMs);
    expect(p90Ms).toBeLessThan(bounds.p90Ms);
  });

  test("90 updates at once with callbacks of 80 ms run one after another, with few repeats", async () => {
    const { offer } = await start();
    const { runs, slowestMs } = await offer(90, 0, () => 80);
    expect(runs).toBeLessThanOrEqual(4 * 90);
    expect(slowestMs).toBeLessThan(90 * 85);
  });

  test.each([60, 900])("a callback of %i ms succeeds beside 25 synchronous updates a second", async (ms) => {
    const { caches, cache, contend, pause, settle } = await start();
    const load = contend([caches[1]!], (one) => pause(40).then(() => one.update("k", add)));
    let runs = 0;
    const next = (value?: number) => {
      runs++;
      return pause(ms).then(() => add(value));
    };
    await settle(cache.update("k", next));
    const calls = await load.stop();
    expect(runs).toBe(4);
    expect(load.slowestMs()).toBeLessThan(40 + ms + 20);
    expect(await settle(cache.get("k"))).toBe(sum(calls) + 1);
  });

  test("a slow callback that shorter ones keep overtaking gets an exclusive turn", async () => {
    const { caches, cache, contend, pause, settle } = await start();
    const taking = (ms: number) => (value?: number) => pause(ms).then(() => add(value));
    const load = contend([caches[1]!], (one) => one.update("k", taking(15)));
    await settle(cache.update("k", taking(100)));
    const calls = await load.stop();
    expect(await settle(cache.get("k"))).toBe(sum(calls) + 1);
  });

  test.each([
    { fault: "hangs", isKilled: false, delayMsMax: 50 + 2 * 60 + 20 },
    { fault: "dies with its process", isKilled: true, delayMsMax: 700 },
  ])(
    "a slow callback that $fault in its turn delays others only briefly",
    async ({ isKilled, delayMsMax }) => {
      const { caches, cluster, nodes, contend, pause, wait } = await start({ backups: 0 });
      const owner = nodes.findIndex(({ id }) => id === nodes[0]!.cache!.ring.nodeFor("n:k"));
      const victim = owner === 1 ? 2 : 1;
      const load = contend([caches[owner]!], (one) => pause(5).then(() => one.update("k", add)));
      let runs = 0;
      void caches[victim]!.update("k", async (value) => {
        if (++runs < 4) return pause(60).then(() => add(value));
        if (isKilled) cluster.kill(nodes[victim]!);
        return new Promise<number>(() => {});
      });
      await wait(1_500);
      await load.stop();
      expect(runs).toBe(4);
      expect(load.slowestMs()).toBeGreaterThan(100);
      expect(load.slowestMs()).toBeLessThan(delayMsMax);
    },
  );

  test.each<[string, () => undefined]>([
    ["returns nothing", () => undefined],
    [
      "throws",
      () => {
        throw new Error("no");
      },
    ],
  ])("a slow callback that %s in its turn passes the turn on", async (_, end) => {
    const { caches, cache, contend, pause, settle, wait } = await start();
    const load = contend([caches[1]!], (one) => pause(5).then(() => one.update("k", add)));
    let runs = 0;
    const next = (value?: number) => pause(60).then(() => (++runs < 4 ? add(value) : end()));
    await settle(Promise.allSettled([cache.update("k", next)]));
    await wait(100);
    const calls = await load.stop();
    expect(runs).toBe(4);
    expect(load.slowestMs()).toBeLessThan(60 + 20);
    expect(await settle(cache.get("k"))).toBe(sum(calls));
  });

  test("a slow callback that updates its own key in its turn finishes", async () => {
    const { cache, pause, settle } = await start();
    let nested = 0;
    const outer = cache.update("k", async (value) => {
      await pause(60);
      if (nested < 8) await cache.update("k", add).then(() => nested++);
      return add(value);
    });
    expect(await settle(outer)).toBe(9);
  });

  test("a callback of over a second delays nobody, and ends with VERSION_CHANGED after 50 attempts", async () => {
    const { caches, cache, contend, pause, settle } = await start();
    const load = contend(caches.slice(0, 2), (one) => pause(40).then(() => one.update("k", add)));
    let runs = 0;
    const slow = cache.update("k", async () => {
      runs++;
      await pause(1_100);
      return -1;
    });
    await expect(settle(slow)).rejects.toMatchObject({ code: "VERSION_CHANGED" });
    await load.stop();
    expect(runs).toBe(50);
    expect(load.slowestMs()).toBeLessThan(40 + 20);
  });

  test("a callback that hangs in its turn loses it", async () => {
    const { caches, cache, contend, wait } = await start();
    const load = contend(caches);
    await wait(10);
    let runs = 0;
    void cache.update("k", async (value) => (++runs === 1 ? add(value) : new Promise<number>(() => {})));
    await wait(300);
    await load.stop();
    expect(runs).toBe(2);
    expect(load.slowestMs()).toBeLessThan(80);
  });

  test("a synchronous callback that always loses to set ends with VERSION_CHANGED after 50 attempts", async () => {
    const { cache, settle } = await start();
    let runs = 0;
    const losing = cache.update("k", () => {
      void cache.set("k", ++runs);
      return -1;
    });
    await expect(settle(losing)).rejects.toMatchObject({ code: "VERSION_CHANGED" });
    expect(runs).toBe(50);
  });

  test("a nested update of the same key finishes", async () => {
    const { caches, cache, contend, settle } = await start();
    const load = contend(caches.slice(1));
    let nested = 0;
    const outer = cache.update("k", async (value) => {
      if (nested < 2) await cache.update("k", add).then(() => nested++);
      return add(value);
    });
    await settle(outer);
    const calls = await load.stop();
    expect(await settle(cache.get("k"))).toBe(sum(calls) + 3);
  });

  test("in a batch, each callback has its own value and async context, and one that throws leaves no trace", async () => {
    const { cache: numbers, settle, writes } = await start();
    const cache = numbers.namespace<string[]>("lists");
    const context = new AsyncLocalStorage<string>();
    const push = (list: string[] = []) => {
      list.push(context.getStore()!);
      if (context.getStore() === "throws") throw new Error("no");
      return context.getStore() === "skips" ? undefined : list;
    };
    const calls = ["a", "b", "throws", "skips", "c"].map((name) =>
      context.run(name, () => cache.update("k", push)),
    );
    expect(await settle(Promise.all(calls.map((call) => call.catch(String))))).toEqual([
      ["a"],
      ["a", "b"],
      "Error: no",
      expect.stringContaining("modified its argument"),
      ["a", "b", "c"],
    ]);
    expect(writes()).toBe(2);
  });

  test("calls with different options don't share a write", async () => {
    const { cache, settle } = await start();
    const options: (SetOptions | undefined)[] = [
      undefined,
      undefined,
      { tags: ["t"] },
      undefined,
      { ttl: 60 },
    ];
    await settle(Promise.all(options.map((given) => cache.update("k", add, given))));
    expect(await settle(cache.entry("k"))).toMatchObject({
      value: 5,
      tags: ["t"],
      expiresAt: expect.any(Number),
    });
  });

  test("no update overtakes an earlier set, even if it writes nothing", async () => {
    const { caches, contend, settle } = await start();
    const load = contend(caches);
    for (let i = 1; i <= 100; i++) {
      const cache = caches[i % 4]!;
      const seen: number[] = [];
      void cache.update("k", add);
      void cache.set("k", i * 1e6);
      await settle(cache.update("k", (value) => void seen.push(value!)));
      expect(seen.at(-1)).toBeGreaterThanOrEqual(i * 1e6);
    }
    await load.stop();
  });

  test("timeout excludes the callback's time, and an aborted call that was queued writes nothing", async () => {
    const { cache, pause, settle } = await start();
    expect(await settle(cache.update("k", () => pause(500).then(() => 1), { timeout: "50ms" }))).toBe(1);
    const controller = new AbortController();
    const calls = [undefined, { signal: controller.signal }, undefined].map((given) =>
      cache.update("k", add, given),
    );
    controller.abort();
    await expect(calls[1]).rejects.toMatchObject({ code: "ABORTED", outcome: "none" });
    await settle(Promise.allSettled(calls));
    expect(await settle(cache.get("k"))).toBe(3);
  });

  test("in an outage, queued updates fail within two timeouts", async () => {
    const { caches, nodes, settle, sim } = await start({ backups: 0 });
    const owner = nodes.findIndex(({ id }) => id === nodes[0]!.cache!.ring.nodeFor("n:k"));
    nodes[owner]!.process.pause();
    const fromMs = sim.nowMs;
    const calls = Array.from({ length: 3_000 }, () =>
      caches[(owner + 1) % 4]!.update("k", add, { timeout: "100ms" }),
    );
    const codes = await settle(Promise.all(calls.map((call) => call.catch(({ code }) => code))));
    expect(new Set(codes)).toEqual(new Set(["DEADLINE_EXCEEDED"]));
    expect(sim.nowMs - fromMs).toBeLessThan(250);
  });
});

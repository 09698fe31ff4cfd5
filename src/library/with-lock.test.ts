/** The lock's owner is real. The tests decide when time passes, and whether requests reach it. */
import { setTimeout } from "node:timers/promises";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../base/errors.ts";
import type { Request } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/results/result.ts";
import type { Done } from "../node/protocol/answers.ts";
import { createTestCache, type TestCache } from "../testing.ts";
import { Cache } from "./cache.ts";
import { Codec } from "./encoding/codec.ts";
import { DirectNode } from "./node/direct-node.ts";
import { Host } from "./requests/host.ts";
import type { LockContext } from "./with-lock.ts";

let owner: TestCache;
let runtime: ManualRuntime;
let cache: Cache;
let fate: "answered" | "request lost" | "reply lost";

class Holder extends DirectNode {
  override execute<R extends Result>(request: Request<R>, done: Done<R>): void;
  override execute(request: Request, done: Done): void {
    const fail = () => done(new RingcacheError("DEADLINE_EXCEEDED", fate, { outcome: "unknown" }), null, "");
    if (fate === "request lost") fail();
    else super.execute(request, fate === "answered" ? done : fail);
  }
}

beforeEach(async () => {
  owner = await createTestCache();
  await owner.clear({ all: true });
  runtime = new ManualRuntime();
  fate = "answered";
  cache = new Cache(new Host(new Holder({ node: owner.node, runtime, release: async () => {} })), {
    codec: new Codec({}),
  });
});
afterEach(() => owner.close());

async function advance(seconds: number) {
  for (let i = 0; i < seconds; i++) {
    owner.advance(1);
    await runtime.advance(1_000);
  }
}

async function isFree() {
  return (await (await owner.lock("job", { ttl: 1 }))?.release()) ?? false;
}

async function startWork(options = {}) {
  const [started, ended] = [Promise.withResolvers<LockContext>(), Promise.withResolvers<string>()];
  const result = cache.withLock(
    "job",
    (context) => {
      started.resolve(context);
      return ended.promise;
    },
    options,
  );
  return {
    ...(await started.promise),
    finish: () => {
      ended.resolve("done");
      return result;
    },
  };
}

test("withLock renews the lock while the work runs, keeps others out, and releases it", async () => {
  const { token, signal, finish } = await startWork();
  await advance(200);
  const other = vi.fn();
  await expect(owner.withLock("job", other)).rejects.toMatchObject({ code: "LOCK_HELD", outcome: "none" });
  expect([await finish(), signal.aborted, other.mock.calls]).toEqual(["done", false, []]);
  expect(await owner.withLock("job", (next) => next.token > token)).toBe(true);
});

test("withLock releases the lock and passes the error on if the work throws", async () => {
  const error = new RangeError("no invoice");
  await expect(cache.withLock("job", () => Promise.reject(error))).rejects.toBe(error);
  expect(await isFree()).toBe(true);
});

test.each(["request lost", "reply lost"] as const)(
  "the signal aborts before the lock can expire if each renewal has its %s",
  async (lost) => {
    const { signal, finish } = await startWork({ ttl: "10s" });
    await advance(3);
    fate = lost;
    while (!signal.aborted) {
      await advance(1);
      expect(await isFree()).toBe(false);
    }
    fate = "answered";
    await expect(finish()).rejects.toBe(signal.reason);
    expect([signal.reason.code, await isFree()]).toEqual(["LOCK_LOST", true]);
  },
);

test("closing the cache aborts the work, and releases the lock once it has stopped", async () => {
  const started = Promise.withResolvers<void>();
  const result = cache.withLock("job", ({ signal }) => {
    started.resolve();
    return setTimeout(3_600_000, undefined, { signal });
  });
  await started.promise;
  const leave = vi.spyOn(Holder.prototype, "leave").mockResolvedValue();
  await Promise.all([cache.close(), expect(result).rejects.toMatchObject({ code: "LOCK_LOST" })]);
  leave.mockRestore();
  expect(await isFree()).toBe(true);
});

test("work that has finished keeps its result if the cache closes during the release", async () => {
  const { finish } = await startWork();
  const leave = vi.spyOn(Holder.prototype, "leave").mockResolvedValue();
  const closed = Promise.withResolvers<unknown>();
  const execute = vi.spyOn(Holder.prototype, "execute").mockImplementationOnce(function (
    this: Holder,
    ...request
  ) {
    closed.resolve(cache.close());
    this.execute(...request);
  });
  expect(await finish()).toBe("done");
  await closed.promise;
  for (const spy of [leave, execute]) spy.mockRestore();
  expect(await isFree()).toBe(true);
});

test("a short outage doesn't abort the work", async () => {
  const { finish } = await startWork();
  fate = "request lost";
  await advance(20);
  fate = "answered";
  await advance(60);
  expect(await finish()).toBe("done");
});

test("the signal aborts if the lock is removed, and the next holder keeps it", async () => {
  const { signal, finish } = await startWork();
  await owner.clear({ all: true });
  await owner.lock("job", { ttl: "1h" });
  await advance(8);
  expect(signal.aborted).toBe(true);
  await expect(finish()).rejects.toMatchObject({ code: "LOCK_LOST", outcome: "unknown" });
  expect(await isFree()).toBe(false);
});

test("withLock rejects if its lock was removed since the last renewal", async () => {
  await expect(cache.withLock("job", () => owner.clear({ all: true }))).rejects.toMatchObject({
    code: "LOCK_LOST",
  });
});

test("withLock rejects if its work has blocked the event loop beyond the lock's expiry", async () => {
  const blocking = cache.withLock("job", () => {
    owner.advance(31);
    vi.spyOn(runtime, "monotonicMs").mockReturnValue(runtime.monotonicMs() + 31_000);
  });
  await expect(blocking).rejects.toMatchObject({ code: "LOCK_LOST" });
});

test("the caller's signal reaches the work, which keeps the lock until it ends", async () => {
  const caller = new AbortController();
  const { signal, finish } = await startWork({ signal: caller.signal });
  caller.abort("stop");
  await advance(60);
  expect([signal.reason, await isFree(), await finish(), await isFree()]).toEqual([
    "stop",
    false,
    "done",
    true,
  ]);
});

test("a release that fails is repeated, and doesn't fail the finished work", async () => {
  const { finish } = await startWork({ ttl: "1h" });
  fate = "request lost";
  expect([await finish(), await isFree()]).toEqual(["done", false]);
  await advance(60);
  fate = "answered";
  await advance(3);
  expect(await isFree()).toBe(true);
});

test("an attempt with an unknown outcome releases the lock once the owner answers again", async () => {
  fate = "reply lost";
  const attempt = cache.lock("job", { ttl: "25h" });
  fate = "request lost";
  await expect(attempt).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  await advance(60);
  expect(await isFree()).toBe(false);
  fate = "answered";
  await advance(3);
  expect(await isFree()).toBe(true);
});

test("an attempt with an unknown outcome doesn't release another holder's lock", async () => {
  await owner.lock("job", { ttl: "1h" });
  fate = "reply lost";
  await expect(cache.lock("job", { ttl: "25h" })).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  fate = "answered";
  await advance(3);
  expect(await isFree()).toBe(false);
});

test("the metrics have the waits for locks, the durations of factories, and the denied calls", async () => {
  const tenant = owner.namespace("tenant").namespace("7");
  await tenant.withLock("job", () => tenant.lock("job", { ttl: 1 }));
  await owner.namespace("tenant:8").getOrSet("k", () => 1);
  for (let i = 0; i < 3; i++) await tenant.rateLimit("alice", { name: "exports", limit: 1, window: 60 });
  const lines = (await owner.metrics())
    .split("\n")
    .filter((line) => /^ringcache_(lock_wait.*_count|namespace_load_d.*_count|rate_limit)/.test(line));
  expect(lines).toEqual([
    'ringcache_namespace_load_duration_seconds_count{namespace="tenant"} 1',
    'ringcache_lock_wait_seconds_count{namespace="tenant",outcome="acquired"} 1',
    'ringcache_lock_wait_seconds_count{namespace="tenant",outcome="missed"} 1',
    'ringcache_rate_limit_calls_total{limit="exports",outcome="allowed"} 1',
    'ringcache_rate_limit_calls_total{limit="exports",outcome="denied"} 2',
  ]);
});

import { getEventListeners } from "node:events";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import type { Cache, CallOptions } from "../../index.ts";
import { unlessAborted } from "./calls.ts";

const keys = Array.from({ length: 40 }, (_, i) => `key:${i}`);
const pairs = keys.map((key) => [key, 1] as const);
const calls: Record<string, (cache: Cache, call: CallOptions) => Promise<unknown>> = {
  setMany: (cache, call) => cache.setMany(pairs, call),
  getMany: (cache, call) => cache.getMany(keys, call),
  deleteMany: (cache, call) => cache.deleteMany(keys, call),
  getOrSetMany: (cache, call) => cache.getOrSetMany(keys, () => pairs, call),
  invalidateTag: (cache, call) => cache.invalidateTag(["a", "b"], call),
  clear: (cache, call) => cache.clear(call),
  "a burst of calls": (cache, call) => Promise.all(keys.map((key) => cache.getOrSet(key, () => 1, call))),
};

describe.each(entryPoints)("$name", ({ cluster }) => {
  const { open } = cluster();
  let cache: Cache;
  beforeAll(async () => {
    cache = await open({ partitions: 16 });
  });

  test.each(Object.entries(calls))("%s holds one abort listener, and removes it", async (_, call) => {
    const { signal } = new AbortController();
    const add = signal.addEventListener.bind(signal);
    let most = 0;
    vi.spyOn(signal, "addEventListener").mockImplementation((...args) => {
      add(...args);
      most = Math.max(most, getEventListeners(signal, "abort").length);
    });
    await call(cache, { signal });
    expect(most).toBe(1);
    await expect.poll(() => getEventListeners(signal, "abort")).toEqual([]);
  });
});

test("an abort rejects every request that still waits on a reused signal", async () => {
  const controller = new AbortController();
  const wait = (work: Promise<unknown>) => unlessAborted(work, controller.signal, "none");
  await wait(Promise.resolve());
  await expect.poll(() => getEventListeners(controller.signal, "abort")).toEqual([]);
  const waiting = Promise.allSettled([wait(new Promise(() => {})), wait(new Promise(() => {}))]);
  await wait(Promise.resolve());
  controller.abort();
  expect(await waiting).toMatchObject(Array(2).fill({ reason: { code: "ABORTED" } }));
});

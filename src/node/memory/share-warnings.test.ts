import { describe, expect, onTestFinished, test, vi } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import type { Cache } from "../../index.ts";
import { silentLog } from "../../telemetry/log.ts";

const options = { partitions: 4, maxMemory: "4mb" } as const;
const warning = expect.stringMatching(/exempt from eviction use over 80% .* raise `maxMemory`, add/);

/** Stores sessions until the status warns, and then some more. Throws if one is refused. */
async function fillUntilWarned(cache: Cache): Promise<void> {
  const sessions = cache.namespace("session", { evict: false });
  let count = 0;
  const add = () => sessions.set(`${count++}`, "x".repeat(20_000));
  while ((await cache.status()).warnings.length === 0) await add();
  expect(count).toBeGreaterThan(80);
  for (let i = 0; i < 10; i++) await add();
  expect((await cache.status()).warnings).toEqual([warning]);
  expect(await cache.metrics()).toMatch(/^ringcache_warnings\S* 1$/m);
  await sessions.clear();
  await expect.poll(async () => (await cache.status()).warnings).toEqual([]);
  // The warning ends as soon as the first cleared entries are freed.
  await expect.poll(() => cache.metrics()).toMatch(/^ringcache_memory_exempt_bytes\S* 0$/m);
}

describe.each(entryPoints)("$name", ({ cluster }) => {
  const unlogged = cluster();
  test("without a logger, one process warning comes before the exempt share is full", async () => {
    const emitted = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => emitted.mockRestore());
    await fillUntilWarned(await unlogged.open(options));
    await expect
      .poll(() => emitted.mock.calls.filter(([text]) => `${text}`.includes("exempt")))
      .toEqual([[warning, { type: "RingcacheWarning", code: "RINGCACHE_MEMORY" }]]);
  });

  describe.each(["s3-fifo", "none"] as const)("with eviction %s", (eviction) => {
    const { open } = cluster();
    test("the log warns once, although exempt entries approach their limit twice", async () => {
      const warn = vi.fn();
      const cache = await open({ ...options, eviction, log: { ...silentLog, warn } });
      await fillUntilWarned(cache);
      await fillUntilWarned(cache);
      expect(warn.mock.calls.filter(([{ event }]) => event === "exempt-memory-low")).toEqual([
        [{ event: "exempt-memory-low", maxMemoryBytes: 4 * 1024 ** 2 }, warning],
      ]);
    });
  });
});

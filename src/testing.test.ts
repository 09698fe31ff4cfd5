import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { createTestCache } from "./testing.ts";

test("entries of a test cache expire when the test advances its clock", async () => {
  const cache = await createTestCache<string>({ defaults: { ttl: "10m", stale: "1h" } });
  await cache.set("a", "x");
  await cache.set("b", "y", { idle: "1m", ttl: 0 });
  cache.advance("9m");
  expect([await cache.get("a"), await cache.get("b")]).toEqual(["x", undefined]);
  cache.advance("1m");
  expect([await cache.get("a"), await cache.has("a")]).toEqual([undefined, false]);
  expect(await cache.entry("a")).toMatchObject({ value: "x", isStale: true });
  cache.advance("1h");
  expect(await cache.entry("a")).toBeUndefined();
  expect(() => cache.advance(-1)).toThrow(/^advance must be a number of seconds/);
  await expect(createTestCache({ ttl: 5 } as never)).rejects.toThrow(/^createTestCache has no option "ttl"/);
  await cache.close();
});

test("an unclosed test cache does not keep the process alive", () => {
  const file = new URL("../dist/testing.js", import.meta.url).href;
  const script = `const { createTestCache } = await import(${JSON.stringify(file)});
    const cache = await createTestCache(); await cache.set("a", 1); console.log(await cache.get("a"));`;
  const { stdout, status } = spawnSync(process.execPath, ["--input-type=module", "-e", script], {
    encoding: "utf8",
    timeout: 60_000,
  });
  expect([stdout.trim(), status]).toEqual(["1", 0]);
});

/** No key reaches a process warning or the log, whichever error has quoted it. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { SharedProcess } from "../support/shared-process.ts";

const key = "session:s3cr3t";
const seenText = `return (await import("node:util")).inspect([seen.warnings, seen.lines], { depth: 9, maxArrayLength: null })`;

/** Each has the text that reports it, and whether the application has a logger. */
const faults: [string, string, boolean, string][] = [
  [
    "an undecodable value",
    "its factory runs for every call",
    false,
    `for (let i = 0; i < 3; i++) {
      await cache.namespace("a", { serializer: "string" }).set(key, "text");
      await cache.namespace("a").getOrSet(key, () => 1);
    }`,
  ],
  [
    "a serializer that throws",
    "values-unstored",
    true,
    `const serializer = { encode() { throw new Error(key) }, decode() {} };
    await cache.namespace("a", { serializer }).getOrSet(key, () => 1).catch(() => {})`,
  ],
  [
    "an onError that throws",
    "onError threw",
    false,
    `await cache.namespace("a", { serializer: "string" }).set(key, "text");
    await cache.namespace("a").getOrSet(key, () => 1, { onError(error) { throw error } })`,
  ],
  [
    "a row that the database rejects",
    "save-failed[^]*flush-incomplete",
    true,
    `const { backedCache } = await import("ringcache/store");
    const save = () => { throw Object.assign(new Error("bad row " + key), { detail: key }) };
    await backedCache(cache, "carts", { load: () => new Map(), save, delay: "1ms" }).set(key, 1);
    while (!seen.events.includes("save-failed")) await new Promise((resolve) => setTimeout(resolve, 20));
    await cache.close().catch((error) => { if (error.code !== "SAVE_FAILED") throw error })`,
  ],
  [
    "an adapter's undecodable entry",
    "continues without the cache",
    false,
    `const { UndiciRingcache } = await import("ringcache/undici");
    const [store, request] = [new UndiciRingcache(cache), { origin: "http://shop", method: "GET", path: "/" + key }];
    const response = { statusCode: 200, headers: {}, cachedAt: 0, staleAt: 2e12, deleteAt: Date.now() + 60_000 };
    await new Promise((resolve) => store.createWriteStream(request, response).end("body", resolve));
    await store.get(request);
    const raw = cache.namespace("undici", { serializer: "string" });
    for await (const stored of raw.keys()) await raw.set(stored, "text");
    await store.get(request)`,
  ],
  [
    "a hook that throws",
    "onOwn threw",
    false,
    `const { createCache, Embedded } = await import("ringcache");
    await createCache({ coordination: new Embedded(), onOwn() { throw new Error(key) } })`,
  ],
];

describe.each(faults)("%s", (_, report, hasLogger, code) => {
  test("is reported without its key", async () => {
    const coordination = mkdtempSync(join(tmpdir(), "ringcache-leaks-"));
    const app = new SharedProcess({ coordination, hasLogger, partitions: 4 });
    onTestFinished(async () => {
      await app.kill();
      rmSync(coordination, { recursive: true });
    });
    await app.ready();
    await app.run(`const key = "${key}"; ${code}`);
    await expect.poll(() => app.run(seenText)).toMatch(new RegExp(report));
    expect((await app.run<string>(seenText)) + app.stderr).not.toContain("s3cr3t");
  });
});

import { expect, test } from "vitest";
import { createCache, Embedded } from "../index.ts";
import { parseBoolean, parseChoice } from "./choice.ts";
import { parseDurationMs, parseSeconds } from "./duration.ts";
import { parseSizeBytes } from "./size.ts";

test.each(["512mb", "512M", "512Mi", "512 MiB", "0.5g", ".5 GB", "524288k", "536870912", "536870912B\r"])(
  "the size %j is 512 MiB",
  (text) => {
    expect(parseSizeBytes(text)).toBe(512 * 1024 ** 2);
  },
);

test.each(["", "mb", "1,5g", "-1g", "1.5", "1g1m", "1mbit", "0%", "91%", "99999999t"])(
  "%j is not a size",
  (text) => {
    expect(parseSizeBytes(text)).toBeNaN();
  },
);

test.each(["90s", "90S", "1.5m", "1m30s", "1 min 30 sec", "1.5 Minutes", " 90000ms ", "0h1m30s"])(
  "the duration %j is 90 seconds",
  (text) => {
    expect([parseDurationMs(text), parseSeconds(text)]).toEqual([90_000, 90]);
  },
);

test.each(["", "60", "1m30", "30s1m", "1m1m", "1M", "1,5s", "-1s", "1 month", "1:30"])(
  "%j is not a duration",
  (text) => {
    expect(parseDurationMs(text)).toBeNaN();
  },
);

test("booleans and choices ignore case and know synonyms, but don't guess", () => {
  expect(["1", "TRUE", "Yes", "on "].map(parseBoolean)).toEqual([true, true, true, true]);
  expect(["0", "False", "no", "OFF"].map(parseBoolean)).toEqual([false, false, false, false]);
  expect(["", "2", "-1"].map(parseBoolean)).toEqual([undefined, undefined, undefined]);
  const policies = ["LRU", "allkeys-lru", "noeviction", "S3FIFO", "volatile-lru"];
  expect(policies.map((text) => parseChoice(text, ["s3-fifo", "lru", "none"]))).toEqual([
    "lru",
    "lru",
    "none",
    "s3-fifo",
    undefined,
  ]);
});

test("the library uses the same parsers", async () => {
  const cache = await createCache({
    coordination: new Embedded(),
    partitions: 2,
    maxMemory: "16Mi",
    eviction: "allkeys-lru" as "lru",
  });
  try {
    await cache.set("key", 1, { ttl: "1h30m", stale: "5 min" });
    expect(Math.round(((await cache.entry("key"))!.expiresAt! - Date.now()) / 600_000)).toBe(9);
  } finally {
    await cache.close();
  }
});

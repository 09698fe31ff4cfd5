/** A process that has installed another release of the package beside this one. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import * as postgres from "../../../src/adapters/postgres.ts";
import { thisRelease } from "../../../src/config/release.ts";
import { Embedded, sharedCache } from "../../../src/index.ts";
import { createTestCache } from "../../../src/testing.ts";
import { expectCached, loads, tables, useServer } from "../../query-cache/shop.ts";
import { folderOf, lastRelease, releases } from "../releases.ts";

const { empty } = useServer();
const load = (commit: string, file: string) => import(join(folderOf(commit), "dist", `${file}.js`));
const commitOf = (version: string): string => releases.find((one) => one.version === version)!.commit;

test.each([
  ["this release", 0],
  ["the last release", 1],
])("the last release shares one node with this one, which %s starts", async (_, first) => {
  const copies: (typeof sharedCache)[] = [sharedCache, (await load(lastRelease.commit, "index")).sharedCache];
  const coordination = new Embedded();
  await using one = copies[first]!({ coordination });
  await using other = copies[1 - first]!({ coordination });
  await one.set("k", 1);
  expect([await other.get("k"), (await other.status()).members.length]).toEqual([1, 1]);
});

test.each(["cache", "ringcache/postgres"])(
  "queries are cached with the %s of the last release",
  async (part) => {
    const { urlFor, sql } = await empty();
    const old = {
      ...(await load(lastRelease.commit, "testing")),
      ...(await load(lastRelease.commit, "adapters/postgres")),
    };
    await using cache = await (part === "cache" ? old : { createTestCache }).createTestCache();
    const queries = (part === "cache" ? postgres : old).queryCache(cache, { url: urlFor(), tables });
    await queries.install();
    await expectCached(queries);
    await sql("UPDATE products SET price = price + 1");
    await queries.sync();
    expect(await loads(queries)).toBe(true);
  },
);

test.each(["0.7.0", "0.8.0", "0.9.0"])(
  "%s and this release refuse each other's caches for queries",
  async (version) => {
    const options = { url: (await empty()).urlFor(), tables };
    const { queryCache } = await load(commitOf(version), "adapters/postgres");
    await using old = await (await load(commitOf(version), "testing")).createTestCache();
    await using cache = await createTestCache();
    expect(() => queryCache(cache, options)).toThrow("from an earlier release");
    expect(() => postgres.queryCache(old, options)).toThrow(
      `needs a cache of release ${lastRelease.version} or later`,
    );
  },
);

test.each(["0.7.0", "0.8.0"])("the shared node of %s isn't reused", async (version) => {
  const coordination = new Embedded();
  const old = (await load(commitOf(version), "index")).sharedCache({ coordination });
  onTestFinished(() => old.close());
  await using cache = sharedCache({ coordination });
  await cache.whenJoined();
  expect((await cache.status()).members.map(({ release }) => release)).toEqual([thisRelease.release]);
});

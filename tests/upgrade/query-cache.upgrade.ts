/** A member before level 6 could bring an invalidated result back from its disk, so nothing is cached beside one. */
import { expect, onTestFinished, test } from "vitest";
import { queryCache } from "../../src/adapters/postgres.ts";
import { sharedCache } from "../../src/index.ts";
import { expectBypassed, invalidatedBy, loads, seven, tables, useServer } from "../query-cache/shop.ts";
import { ringcache } from "../support/deployment.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf } from "./releases.ts";

const { empty } = useServer();

test("queries run uncached beside 0.5.0, which shares their schema, and are cached from level 6", async () => {
  const { urlFor, sql } = await empty();
  const options = { coordination: urlFor(), partitions: 8 };
  const old = new SharedProcess(options, undefined, folderOf("55037c1d"));
  onTestFinished(async () => void (await old.kill()));
  await old.ready();
  const cache = sharedCache(options);
  onTestFinished(() => cache.close());
  await cache.whenJoined();
  const queries = queryCache(cache, { url: urlFor(), tables });
  await queries.install();
  await expectBypassed(queries, "feature level 6");

  await old.run("await cache.close()");
  await expect
    .poll(() => ringcache("upgrade", "--finish", "--coordination", urlFor()))
    .toMatchObject({ code: 0 });
  await expect.poll(() => loads(queries)).toBe(false);
  expect(await invalidatedBy(queries, () => sql("DELETE FROM products"))).toEqual([seven]);
});

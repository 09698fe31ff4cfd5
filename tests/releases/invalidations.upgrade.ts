/** Owners and near caches of an earlier release and of this one invalidate each other's entries. */
import { expect, onTestFinished, test } from "vitest";
import { Feature, supports } from "../../src/config/features.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf, releases } from "./releases.ts";

/** More than the tag index lists in each partition. */
const keys = Array.from({ length: 400 }, (_, i) => `rows:${i}`);
const list = JSON.stringify(keys);
const cases = [
  [`cache.invalidateTag(${JSON.stringify(keys.slice(0, 20))})`, 380],
  [`cache.invalidateTag(${JSON.stringify(keys.slice(0, 20))}, { mode: "expire" })`, 380],
  [`cache.deleteMany(${JSON.stringify(keys.slice(0, 20))})`, 380],
  ['cache.invalidateTag("unused")', 400],
  ['cache.invalidateTag("all")', 0],
  ['cache.namespace("rows").clear()', 0],
  ['cache.namespace("rows").clear({ only: "cached" })', 0],
] as const;

const withThreads = releases.filter(({ level }) => level >= 5);

test.each(withThreads)(
  "invalidations reach every near cache beside $version, and entries taken over from it",
  async ({ commit, level }) => {
    const nats = await startNatsServer();
    const cluster = new Cluster(nats.url, []);
    onTestFinished(async () => {
      await cluster.end();
      await nats.stop();
    });
    const start = (folder?: string) =>
      cluster.add(new SharedProcess({ coordination: nats.url, partitions: 8 }, undefined, folder)).ready();
    const olds = [await start(folderOf(commit)), await start(folderOf(commit))];
    const news = [await start(), await start()];
    const all = [...olds, ...news];
    const fill = () =>
      olds[0]!.run(
        `await Promise.all(${list}.map((key) => cache.set(key, 1, { tags: [key, "all"], ttl: "1h", stale: "1h" })))`,
      );
    const count = (child: SharedProcess) => child.run(`return (await cache.getMany(${list})).size`);
    for (const caller of [olds[0]!, news[0]!]) {
      for (const [call, left] of cases) {
        await fill();
        for (const child of all) await child.cacheNear(keys);
        await caller.run(`await ${call}`);
        expect(await Promise.all(all.map(count)), call).toEqual(all.map(() => left));
      }
    }
    const loadNested = async () => {
      await news[0]!.run(
        `await Promise.all(${list}.map((key) => cache.getOrSet(key, () => cache.has("inner"))))`,
      );
      return count(olds[0]!);
    };
    // A cluster's first nested loads aren't stored until the shared window of the last removal has expired.
    if (supports(level, Feature.sharedWindows))
      await expect.poll(loadNested, { interval: 500 }).toBe(keys.length);
    else expect(await loadNested(), "nested loads").toBe(keys.length);
    await fill();
    for (const old of olds) await old.run("await cache.close()");
    await news[0]!.run(`await cache.invalidateTag(${list}.slice(1))`);
    expect(await count(news[1]!)).toBe(1);
  },
);

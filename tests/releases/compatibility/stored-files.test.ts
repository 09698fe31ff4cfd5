/** Files written by each release that has persistence. `tests/releases/fixtures.upgrade.ts` explains how to record them. */
import { cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../../src/config/release.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { releases } from "../releases.ts";
import { checkout, connect, ringcache, startDev } from "./dev-cluster.ts";
import { expectBacked } from "./stored-backed.ts";
import { expectClusters, extract, temporaryFolder } from "./stored-cluster.ts";
import { decompressData, expectEntries, password } from "./stored-files.ts";
import { expectPool } from "./stored-pool.ts";

describe.each(releases.filter(({ level }) => level >= 2))("files of $version", ({ version }) => {
  let files: string;
  beforeAll(() => {
    files = mkdtempSync(join(tmpdir(), "ringcache-stored-"));
    cpSync(new URL(`fixtures/${version}`, import.meta.url), files, { recursive: true });
    decompressData(files);
  });
  afterAll(() => rmSync(files, { recursive: true, force: true }));

  test("a data folder opens with all entries", async () => {
    const dev = await startDev(checkout, ["--data", join(files, "data")]);
    await expectEntries(dev);
    expect(await (await fetch(`${dev.url}/status`)).json()).toMatchObject({
      feature_level: thisRelease.level,
    });
    expect(readdirSync(join(files, "data/node-1")).filter((name) => name.endsWith(".json"))).toEqual([]);
  });

  test("a backup restores all entries", async () => {
    const dev = await startDev(checkout, ["--partitions", "5"]);
    await ringcache(checkout, ["restore", join(files, "backup"), "--url", dev.url]);
    await expectEntries(dev);
  });

  test("a hook loads all entries of a backup, and saves one that restores them", async () => {
    const [hooks, saved] = [join(files, "hooks.mjs"), join(files, "saved")];
    writeFileSync(
      hooks,
      `import { createReadStream } from "node:fs";
      import { writeFile } from "node:fs/promises";
      export const onOwn = (_, { cache }) => cache.setMany({ backup: createReadStream(new URL("backup", import.meta.url)) });
      export const onRelease = (_, { cache }) => writeFile(new URL("saved", import.meta.url), cache.entries({ backup: 0 }));`,
    );
    const args = ["--hooks", hooks, "--partitions", "1"];
    const program = new NodeProcess({ node: "a", nats: temporaryFolder(), args });
    onTestFinished(async () => void (await program.kill()));
    await (await program.serving()).http.get("loaded");
    await program.terminate();
    const dev = await startDev(checkout);
    await ringcache(checkout, ["restore", saved, "--url", dev.url]);
    await expectEntries(dev);
  });

  test("a backup keeps or replaces a large hash whole", async () => {
    const dev = await startDev(checkout);
    const redis = connect(dev);
    const restore = ["restore", join(files, "backup"), "--url", dev.url];
    await redis.hset("stopped:large", { other: "field" });
    await redis.set("killed:large", "another type");
    await ringcache(checkout, restore);
    expect(await redis.hgetall("stopped:large")).toEqual({ other: "field" });
    expect(await redis.get("killed:large")).toBe("another type");
    await ringcache(checkout, [...restore, "--replace"]);
    await expectEntries(dev);
  });

  test("a users file keeps its passwords, roles and key patterns", async () => {
    const redis = connect(await startDev(checkout, ["--users", join(files, "users.txt")]));
    await redis.auth("ops", password);
    await redis.set("shop:1", "v");
    await redis.auth("reader", password);
    expect(await redis.get("shop:1")).toBe("v");
    await expect(redis.get("other")).rejects.toThrow(/^NOPERM/);
    await expect(redis.set("shop:1", "w")).rejects.toThrow(/^NOPERM/);
    await expect(redis.auth("ops", "wrong")).rejects.toThrow(/^WRONGPASS/);
  });
});

test.each(releases.filter(({ level }) => level >= 2))(
  "clusters resume from the coordination records of $version",
  async ({ version, level }) => {
    const files = temporaryFolder();
    extract(new URL(`fixtures/${version}/clusters.json.gz`, import.meta.url), files);
    await expectClusters(level, join(files, "coordination"), files);
  },
);

test.each(releases.filter(({ level }) => level >= 5))(
  "one worker opens the data folder of a pool of $version",
  async ({ version, level }) => {
    const home = temporaryFolder();
    extract(new URL(`fixtures/${version}/pool.json.gz`, import.meta.url), home);
    await expectPool(home, 1, level);
  },
);

test.each(releases.filter(({ level }) => level >= 9))(
  "a backed cache of $version keeps its saved rows and unsaved entries",
  async ({ version }) => {
    const home = temporaryFolder();
    extract(new URL(`fixtures/${version}/backed.json.gz`, import.meta.url), home);
    await expectBacked(home);
  },
);

/** `ringcache start --hooks`. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ask } from "../../support/command.ts";
import { Cluster, settled } from "../../support/processes/node-process.ts";
import { keys, newCluster, useNats } from "./counters.ts";
import { StorageFolder } from "./storage-folder.ts";

useNats();

function servers(source: string | undefined, file = "my hooks #1.mjs") {
  const storage = new StorageFolder();
  const { coordination, platform } = newCluster();
  const path = join(storage.path, file);
  if (source !== undefined) writeFileSync(path, source.replace("FOLDER", JSON.stringify(storage.path)));
  const cluster = new Cluster(coordination, ["--platform", platform, "--hooks", path]);
  onTestFinished(() => cluster.end());
  return { cluster, storage, path };
}

const saving = `
  import { openStorage } from ${JSON.stringify(new URL("storage.mjs", import.meta.url))};
  const storage = openStorage(FOLDER);
  await Promise.resolve();
  export async function onOwn(partitions, { cache, reason }) {
    if (reason === "empty") await cache.setMany(partitions.flatMap((one) => storage.read(one).values ?? []));
  }
  export async function onRelease(partitions, { cache, ring }) {
    const all = [];
    for await (const entry of cache.entries()) all.push(entry);
    for (const one of partitions) storage.write(one, { values: all.filter(([key]) => ring.partitionFor(key) === one) });
  }`;

test("servers save what HTTP clients have written when they stop, and load it when they start", async () => {
  const { cluster, storage } = servers(saving);
  const nodes = await Promise.all(["a", "b", "c"].map((id) => cluster.start(id)));
  await settled(nodes);
  for (const key of keys) await nodes[0]!.http.set(key, `value of ${key}`);
  await nodes[1]!.http.delete(keys[0]!);
  await Promise.all(nodes.map((node) => node.terminate()));
  expect(storage.values).toEqual(new Map(keys.slice(1).map((key) => [key, `value of ${key}`])));
  const next = await cluster.start("d");
  expect((await next.http.get(keys[0]!)).status).toBe(404);
  for (const key of keys.slice(1))
    expect((await next.http.get(key)).body).toMatchObject({ value: `value of ${key}` });
});

test("a hanging onOwn is named by status, /ready and the metrics, and doesn't keep the server from stopping", async () => {
  const { cluster } = servers("module.exports = { onOwn: () => new Promise(() => {}) };", "hooks.cjs");
  const node = await cluster.start("a", { args: ["--drain-timeout", "1s"] });
  const url = `http://127.0.0.1:${node.httpPort}`;
  const status = async () => (await ask(["status", "--url", url])).stdout;
  await expect
    .poll(status, { interval: 500 })
    .toMatch(/onOwn of a has been running for \d+ s, and blocks 64 partitions/);
  expect(await status()).not.toContain("healthy");
  const ready = await fetch(`${url}/ready`);
  expect([ready.status, await ready.text()]).toEqual([
    503,
    expect.stringContaining("waiting for onOwn to load 64 partitions"),
  ]);
  const metrics = await (await fetch(`${url}/metrics`)).text();
  expect(
    Number(/ringcache_hook_running_seconds\{.*hook="onOwn"\} (.*)/.exec(metrics)?.[1]),
  ).toBeGreaterThanOrEqual(5);
  await node.terminate();
});

test("a server whose onRelease keeps failing says so, and exits with code 1", async () => {
  const { cluster } = servers('export function onRelease() { throw new Error("the database is down"); }');
  const node = await cluster.start("a", { args: ["--drain-timeout", "1s"] });
  await node.http.set("key", "value");
  node.signal("SIGTERM");
  expect((await node.exited).code).toBe(1);
  expect(node.stderr).toBe("ringcache: onRelease has not saved 64 partitions: the database is down\n");
});

test.each([
  [undefined, /Cannot find module/],
  ["export function onOwn( {", /Unexpected/],
  ['throw new Error("DATABASE_URL is not set")', /DATABASE_URL is not set/],
  ["export function onown() {}; export function onRelease() {}", /did you mean onOwn/],
  ["export function onOwn() {}; export function onRelase() {}", /did you mean onRelease/],
  ["export function OnOwn() {}", /it exports neither onOwn nor onRelease/],
  ["export const onOwn = 1", /onOwn must be a function, not 1/],
  ['export function onOwn() {}; export const serializer = "xml"', /serializer must be/],
])("the module %j is a clear error before the node joins", async (source, why) => {
  const { cluster, path } = servers(source);
  const node = cluster.spawn("a");
  expect((await node.exited).code).toBe(2);
  expect(node.stderr).toContain(`ringcache: Can't load --hooks ${path}: `);
  expect(node.stderr).toMatch(why);
  expect(node.log).toEqual([]);
});

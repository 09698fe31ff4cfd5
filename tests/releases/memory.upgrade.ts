import { expect, onTestFinished, test } from "vitest";
import { Cluster, settled, spread } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { programOf } from "./releases.ts";

test("beside 0.3.0, shares are equal and replicas need room; without it, shares follow the limits", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "32", "--eviction", "none"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const start = (id: string, limit: string, script?: string) =>
    cluster.spawn(id, { script, args: ["--max-memory", limit] }).serving();
  const old = await start("old", "64mb", programOf("21b0d42"));
  const value = (i: number): string => `${i}`.padEnd(40_000, ".");
  const keys = Array.from({ length: 300 }, (_, i) => i);
  for (const i of keys) expect((await old.http.set(`key:${i}`, value(i))).status).toBe(200);

  const small = await start("small", "8mb");
  await expect
    .poll(async () => (await small.status()).warnings)
    .toContainEqual(expect.stringContaining("small has no room for"));
  expect((await small.stats()).memory_bytes).toBeLessThan(1.1 * 8 * 1024 ** 2);
  expect((await old.status()).under_replicated_partitions).toBeGreaterThan(0);

  for (const i of keys.splice(100)) await old.http.delete(`key:${i}`);
  const large = await start("large", "56mb");
  expect(spread(await settled([old, small, large]))).toBe(1);
  await old.terminate();
  await expect.poll(async () => (await small.stats()).partition_count).toBe(4);
  for (const i of keys) expect((await small.http.get(`key:${i}`)).body).toMatchObject({ value: value(i) });
});

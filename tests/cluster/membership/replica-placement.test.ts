/** Tests replica placement across zones on real nodes, and how `/stats` and `ringcache status` report it. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { StatusReport } from "../../../src/reports/report.ts";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

let nats: NatsServer;
let cluster: Cluster;

beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url);
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
});

const start = (id: string, zone: string): Promise<NodeProcess> =>
  cluster.start(id, { args: ["--zone", zone] });

/** Waits until all partitions and replicas are in place. */
async function atRest(nodes: readonly NodeProcess[]): Promise<StatusReport> {
  await settled(nodes);
  return eventually(
    () => nodes[0]!.status(),
    (status) => status.under_replicated_partitions === 0 && status.copying_partitions === 0,
    "every partition is fully replicated",
  );
}

test("with all nodes in one zone, a kill loses nothing", async () => {
  const nodes = await Promise.all([1, 2, 3].map((i) => start(`node-${i}`, "a")));
  expect(await atRest(nodes)).toMatchObject({ warnings: [] });
  const keys = Array.from({ length: 90 }, (_, i) => `key:${i}`);
  for (const key of keys) expect((await nodes[0]!.http.set(key, "v")).status).toBe(200);
  await nodes[2]!.kill();
  for (const key of keys) expect((await nodes[0]!.http.get(key)).status).toBe(200);
});

test("replicas leave their owner's zone when there is another", async () => {
  const one = await start("node-1", "a");
  expect((await atRest([one])).copies).toEqual({ 1: 64 });
  for (let i = 0; i < 200; i++) expect((await one.http.set(`key:${i}`, "v")).status).toBe(200);

  // A second node in the same zone takes half of the partitions, and the replicas of the others.
  const two = await start("node-2", "a");
  const together = await eventually(
    () => atRest([one, two]),
    ({ copies }) => copies[2] === 64,
    "every partition has two copies",
  );
  expect(together.members.map(({ zone, backups }) => [zone, backups])).toEqual([
    ["a", 32],
    ["a", 32],
  ]);

  const three = await start("node-3", "b");
  const nodes = [one, two, three];
  const spread = await eventually(
    () => atRest(nodes),
    ({ copies }) => copies[2] === 64,
    "every partition has two copies",
  );
  expect(spread.backups).toBe(1);
  const own = Object.fromEntries(spread.members.map(({ id, partitions }) => [id, partitions]));
  const held = Object.fromEntries(spread.members.map(({ id, backups }) => [id, backups]));
  // Each zone's partitions are replicated in the other zone.
  expect(held["node-3"]).toBe(own["node-1"]! + own["node-2"]!);
  expect(held["node-1"]! + held["node-2"]!).toBe(own["node-3"]);

  const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);
  // A node may report a partition map shortly before it has applied it.
  const stats = await eventually(
    () => Promise.all(nodes.map((node) => node.stats())),
    (all) => sum(all.map(({ backup_entries }) => backup_entries)) === 200,
    "every entry has one replica",
  );
  expect(sum(stats.map(({ entries }) => entries))).toBe(200);
  for (const { partitions, partition_copies, backup_partitions, under_replicated } of stats) {
    expect(partition_copies).toEqual(partitions.map(() => 2));
    expect(partitions.filter((partition) => backup_partitions.includes(partition))).toEqual([]);
    expect(under_replicated).toEqual([]);
  }

  const shown = cluster.add(new Program(["status", "--url", `http://127.0.0.1:${one.httpPort}`]));
  expect(await shown.exited).toMatchObject({ code: 0 });
  expect(shown.stdout).toContain("copies          2 of 2: 64 partitions\n");
  expect(shown.stdout).toMatch(/^node-3 +\d+ +\d+ .* b +127\.0\.0\.1:\d+ /m);
});

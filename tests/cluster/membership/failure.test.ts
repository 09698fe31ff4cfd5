/**
 * Real failures in a cluster without replicas: killed or paused processes, and a NATS outage. For clusters
 * with replicas, see the `.chaos.ts` files.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  Cluster,
  eventually,
  type NodeProcess,
  settled,
  spread,
} from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const keys = Array.from({ length: 120 }, (_, i) => `key:${i}`);

let nats: NatsServer;
let cluster: Cluster;
let nodes: NodeProcess[];
/** For each key, the node that executed its set. */
let owners: Map<string, string>;

beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--backups", "0"]);
  nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => cluster.start(id)));
  await settled(nodes);
  owners = new Map();
  for (const key of keys) {
    const { body } = await nodes[0]!.http.set(key, `value of ${key}`);
    owners.set(key, (body as { node: string }).node);
  }
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
});

async function coordinator(): Promise<NodeProcess> {
  const { coordinator } = await nodes[0]!.status();
  return nodes.find((node) => node.id === coordinator)!;
}

/**
 * Reads every key through each node of `via`. The keys that `lost` owned must be gone, and all others
 * unchanged.
 */
async function expectOnlyLost(via: readonly NodeProcess[], lost: string | undefined): Promise<void> {
  for (const node of via) {
    const answers = await Promise.all(keys.map((key) => node.http.get(key)));
    const found = answers.map(({ status, body }) => [status, (body as { value?: string }).value]);
    expect(found).toEqual(
      keys.map((key) => (owners.get(key) === lost ? [404, undefined] : [200, `value of ${key}`])),
    );
  }
}

async function expectServing(via: readonly NodeProcess[]): Promise<void> {
  for (const node of via) {
    const answers = await Promise.all(keys.map((key) => node.http.set(key, "new")));
    expect(answers.filter(({ status }) => status !== 200)).toEqual([]);
    const values = await Promise.all(keys.map((key) => node.http.get(key)));
    for (const { body } of values) expect(body).toMatchObject({ value: "new" });
  }
}

async function killAndExpectTakeover(victim: NodeProcess): Promise<void> {
  const survivors = nodes.filter((node) => node !== victim);
  const victimsPartitions = (await survivors[0]!.stats()).ring.partitions_by_node[victim.id]!;
  const victimsKey = keys.find((key) => owners.get(key) === victim.id)!;

  const killedAtMs = performance.now();
  await victim.kill();
  // Read immediately, through a node that may not have noticed the crash. The request waits and is executed
  // by the new owner.
  const asked = await survivors[0]!.http.get(victimsKey);
  const firstAnswerMs = performance.now() - killedAtMs;
  const byNode = await settled(survivors);
  const settledMs = performance.now() - killedAtMs;
  console.log(
    `failure: kill -9 of ${victim.id}: first answer after ${Math.round(firstAnswerMs)} ms, settled after ${Math.round(settledMs)} ms`,
  );
  expect(asked.status).toBe(404);
  expect(spread(byNode)).toBeLessThanOrEqual(1);
  await expectOnlyLost(survivors, victim.id);
  // The dead node and the lost partitions must be logged, and the loss counted.
  const died = survivors.flatMap((node) => node.events("node-died"));
  expect(died.map(({ member }) => member)).toContain(victim.id);
  for (const node of survivors) {
    const lines = node.events("partitions-lost");
    expect(lines.map(({ level, partitions }) => [level, (partitions as number[]).length])).toEqual([
      ["error", victimsPartitions],
    ]);
  }
  const lost = await Promise.all(survivors.map(async (node) => (await node.stats()).total_partitions_lost));
  expect(lost.reduce((sum, count) => sum + count)).toBe(victimsPartitions);
  await expectServing(survivors);
}

test("after kill -9 of a node, the others take over and only its keys are lost", async () => {
  const coordinating = await coordinator();
  await killAndExpectTakeover(nodes.find((node) => node !== coordinating)!);
});

test("after kill -9 of the coordinator, a survivor is elected and only the victim's keys are lost", async () => {
  const coordinating = await coordinator();
  // Move the coordinator to the end, so that `nodes[0]` is a survivor.
  nodes.sort((a, b) => Number(a === coordinating) - Number(b === coordinating));
  await killAndExpectTakeover(coordinating);
  const now = await eventually(
    () => nodes[0]!.status(),
    (status) => status.coordinator !== coordinating.id && status.coordinator !== "",
    "a survivor becomes the coordinator",
  );
  expect(nodes.map((node) => node.id)).toContain(now.coordinator);
});

test("a killed node comes back under its id", async () => {
  const victim = nodes[2]!;
  await victim.kill();
  const back = await cluster.start(victim.id);
  const byNode = await settled([nodes[0]!, nodes[1]!, back]);
  expect(spread(byNode)).toBeLessThanOrEqual(1);
  await expectOnlyLost([nodes[0]!, nodes[1]!, back], victim.id);
});

test("a five-second NATS outage loses no node and no data", async () => {
  const { epoch } = await nodes[0]!.status();
  await nats.kill();
  // The leases remain valid for a while, so requests are still served.
  for (const node of nodes) {
    expect((await node.http.get("key:0")).status).toBe(200);
    await eventually(
      () => node.status(),
      (status) => status.coordination === "disconnected",
      "the node detects the outage",
    );
  }
  await new Promise((resolve) => setTimeout(resolve, 5_000));
  await nats.restart();
  const backAtMs = performance.now();
  const answers = await Promise.all(keys.map((key, i) => nodes[i % 3]!.http.set(key, `value of ${key}`)));
  expect(answers.filter(({ status }) => status !== 200)).toEqual([]);
  console.log(`failure: NATS back: all serve after ${Math.round(performance.now() - backAtMs)} ms`);
  await settled(nodes);
  // A full lease later, still no node has been declared dead.
  await new Promise((resolve) => setTimeout(resolve, 4_000));
  for (const node of nodes) {
    const status = await node.status();
    expect([status.epoch, status.coordination]).toEqual([epoch, "connected"]);
    for (const event of ["node-died", "fenced", "partitions-lost"]) expect(node.events(event)).toEqual([]);
  }
  await expectOnlyLost(nodes, undefined);
  // Membership changes still work: a node can join.
  const fourth = await cluster.start("node-4");
  expect(spread(await settled([...nodes, fourth]))).toBeLessThanOrEqual(1);
  await expectOnlyLost([fourth], undefined);
});

test("a node paused beyond its lease is fenced, serves no stale data, and rejoins", async () => {
  const coordinating = await coordinator();
  const stopped = nodes.find((node) => node !== coordinating)!;
  const others = nodes.filter((node) => node !== stopped);
  const itsKeys = keys.filter((key) => owners.get(key) === stopped.id);

  const stoppedAtMs = performance.now();
  stopped.signal("SIGSTOP");
  await settled(others);
  console.log(
    `failure: SIGSTOP: its partitions were served again after ${Math.round(performance.now() - stoppedAtMs)} ms`,
  );
  for (const key of itsKeys.slice(0, 20)) {
    expect((await others[0]!.http.set(key, "newer")).status).toBe(200);
    owners.set(key, others[0]!.id);
  }
  // Requests waiting in its sockets when it resumes must not be answered from its stale data.
  const asked = itsKeys.slice(0, 20).map((key) => stopped.http.get(key));
  await new Promise((resolve) => setTimeout(resolve, 100));
  stopped.signal("SIGCONT");
  for (const answer of await Promise.all(asked)) {
    expect([answer.status, answer.body]).toMatchObject([200, { value: "newer" }]);
  }
  await stopped.logged("fenced");
  expect(spread(await settled(nodes))).toBeLessThanOrEqual(1);
  for (const key of itsKeys.slice(0, 20)) await others[0]!.http.set(key, `value of ${key}`);
  await expectOnlyLost(nodes, stopped.id);
  await expectServing(nodes);
});

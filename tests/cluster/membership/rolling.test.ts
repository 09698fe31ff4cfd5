/** Rolling restarts paced by `/ready`, under a supervisor that kills nodes after a short grace period. */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { Cluster, eventually, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

vi.setConfig({ testTimeout: 120_000 });

let nats: NatsServer;

beforeAll(async () => {
  nats = await startNatsServer();
});
afterAll(async () => nats.stop());

const keys = Array.from({ length: 2_000 }, (_, i) => `key:${i}`);
const value = "v".repeat(2_000);

async function ready(node: NodeProcess): Promise<void> {
  const answer = () => node.http.request("GET", "/ready");
  await eventually(answer, ({ status }) => status === 200, `${node.id} is ready`, 60_000);
}

async function missing(node: NodeProcess): Promise<string[]> {
  const answers = await Promise.all(keys.map(async (key) => ({ key, ...(await node.http.get(key)) })));
  return answers.filter(({ status }) => status !== 200).map(({ key }) => key);
}

test("a rolling restart paced by /ready loses nothing, even if nodes are killed while they drain", async () => {
  const cluster = new Cluster(nats.url, ["-platform", "rolling"]);
  try {
    const ids = ["node-1", "node-2", "node-3"];
    const nodes = await Promise.all(ids.map((id) => cluster.start(id)));
    await settled(nodes);
    await Promise.all(keys.map((key) => nodes[0]!.http.set(key, value)));
    for (const [i, node] of nodes.entries()) {
      node.signal("SIGTERM");
      await node.logged("stopping");
      await node.kill();
      nodes[i] = await cluster.start(node.id);
      // The node serves long before it is ready. Until then, `/ready` says what it is waiting for.
      await ready(nodes[i]!);
      expect(nodes[i]!.events("ready")).toHaveLength(1);
    }
    expect(await missing(nodes[0]!)).toEqual([]);
    // Another node's death must not make this node unready, which would divert its clients.
    await nodes[2]!.kill();
    const answers = [];
    for (let i = 0; i < 50; i++) answers.push((await nodes[0]!.http.request("GET", "/ready")).status);
    await settled([nodes[0]!, nodes[1]!]);
    answers.push((await nodes[0]!.http.request("GET", "/ready")).status);
    expect(new Set(answers)).toEqual(new Set([200]));
  } finally {
    await cluster.end();
  }
});

test("a node that can't get its share of partitions becomes ready after --ready-timeout, and says why", async () => {
  const cluster = new Cluster(nats.url, ["-platform", "unready", "--lease", "5m", "--ready-timeout", "2s"]);
  try {
    const one = await cluster.start("one");
    const two = await cluster.start("two");
    const observer = await cluster.start("observer");
    await settled([one, two, observer]);
    // The next node needs partitions and replicas from this one, which still counts as alive.
    two.signal("SIGSTOP");
    const three = await cluster.start("three");
    const { status, body } = await three.http.request("GET", "/ready");
    expect(status).toBe(503);
    expect(body).toMatchObject({
      error: { code: "NOT_READY", message: expect.stringMatching(/ \d+ partitions? /) },
    });
    expect((await three.http.request("GET", "/health")).status).toBe(200);
    await ready(three);
    expect(three.events("ready-incomplete")[0]).toMatchObject({
      timeoutMs: 2_000,
      partitions: expect.any(Number),
    });
  } finally {
    await cluster.end();
  }
});

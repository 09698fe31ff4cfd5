/** Tests nodes whose startup is aborted, because the cluster refuses them or they receive SIGTERM. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Arena } from "../support/edges/arena.ts";
import { Cluster } from "../support/processes/node-process.ts";

const startMs = 1_500;
const newcomers = 6;

let arena: Arena;

beforeAll(async () => {
  arena = await Arena.open();
});
afterAll(() => arena.close());

test("new nodes that are refused, or stopped at any point during startup, don't disturb the cluster", async () => {
  const cluster = new Cluster(arena.nats.url);
  await arena.withstands("aborted startups", async () => {
    const refused = cluster.spawn("node-4", { args: ["--partitions", "32"] });
    for (let i = 0; i < newcomers; i++) {
      const node = cluster.spawn(`node-${5 + (i % 2)}`);
      await new Promise((resolve) => setTimeout(resolve, (startMs * i) / newcomers));
      node.signal("SIGTERM");
      const { code, signal } = await node.exited;
      expect([0, "SIGTERM"]).toContain(code ?? signal);
    }
    expect((await refused.exited).code).toBe(1);
  });
  await cluster.end();
});

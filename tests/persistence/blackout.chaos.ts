/** All nodes are killed at once under load, with each backend. Their data folders have every acknowledged write. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { Cluster, eventually, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { backends } from "../support/servers/test-store.ts";

const ids = ["node-1", "node-2", "node-3"];

describe.each(backends)("with $name", ({ start }) => {
  test("blackouts with --data lose no acknowledged write, whether or not the store keeps its data", async () => {
    const store = await start();
    const data = mkdtempSync(join(tmpdir(), "ringcache-blackout-"));
    const cluster = new Cluster(store.url, ["--partitions", "16", "--fsync", "always"]);
    onTestFinished(async () => {
      await cluster.end();
      await store.stop();
      rmSync(data, { recursive: true });
    });
    const startAll = async (): Promise<NodeProcess[]> => {
      const nodes = await Promise.all(
        ids.map((id) => cluster.start(id, { args: ["--data", join(data, id)] })),
      );
      await settled(nodes);
      return nodes;
    };
    let nodes = await startAll();
    const acknowledged: string[] = [];
    let next = 0;
    for (const isWiped of [false, true]) {
      let isOver = false;
      const writers = [...nodes, ...nodes].map(async (node) => {
        while (!isOver) {
          const key = `k${next++}`;
          const answer = await node.http.request("POST", "/set", { key, value: key }).catch(() => undefined);
          if (answer?.status === 200) acknowledged.push(key);
          else expect([key, isOver]).toEqual([key, true]);
        }
      });
      const goal = acknowledged.length + 200;
      await eventually(
        async () => acknowledged.length,
        (count) => count >= goal,
        "clients write",
        60_000,
      );
      isOver = true;
      await Promise.all([...nodes.map((node) => node.kill()), ...writers]);
      if (isWiped) {
        await store.destroy();
        await store.restart();
      }
      nodes = await startAll();
      for (const [i, key] of acknowledged.entries()) {
        expect((await nodes[i % 3]!.http.request("GET", `/get?key=${key}`)).body).toMatchObject({
          value: key,
        });
      }
    }
  });
});

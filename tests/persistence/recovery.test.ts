/** Operator actions on real nodes with data folders. The simulator's operator tries their combinations. */
import { readdirSync, rmSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { deploy, ids, keys, ringcache, valuesAt } from "../support/processes/deployment.ts";
import { eventually } from "../support/processes/node-process.ts";

describe.concurrent("recovery", () => {
  test("after NATS was emptied and an empty node started first, the others are refused until their advice is followed", async (context) => {
    const { nats, killAll, start, refused } = await deploy(context);
    await killAll();
    await nats.kill();
    nats.wipe();
    await nats.restart();
    await start(["node-4"]);
    await refused();
    const advice = await refused();
    expect(await ringcache(...advice)).toEqual({
      code: 1,
      text: expect.stringContaining("Still running: node-4"),
    });
    await killAll();
    expect(await ringcache(...advice)).toMatchObject({ code: 0 });
    expect(await valuesAt((await start(["node-4", ...ids]))[0]!)).toEqual(keys);
  });

  test.for([
    ["NATS", ["nats"]],
    ["every data folder", ids],
  ] as const)(
    "%s restored from before the last restart: refused, and one command recovers all keys",
    async ([, folders], context) => {
      const { nats, killAll, start, refused, save, putBack } = await deploy(context);
      const offline = async (action: (name: string) => void) => {
        await killAll();
        await nats.terminate();
        for (const name of folders) action(name);
        await nats.restart();
      };
      await offline(save);
      await start();
      await offline(putBack);
      expect(await ringcache(...(await refused()))).toMatchObject({ code: 0 });
      expect(await valuesAt((await start())[0]!)).toEqual(keys);
    },
  );

  test("after one start without --data, the entries are restorable from the attic", async (context) => {
    const { killAll, start, path } = await deploy(context);
    await killAll();
    await start(ids, []);
    await killAll();
    const nodes = await start();
    const url = ["--url", `http://127.0.0.1:${nodes[0]!.httpPort}`];
    expect(new Set(await valuesAt(nodes[0]!))).toEqual(new Set([undefined]));
    const salvaged = async () =>
      nodes
        .flatMap((node) => node.events("entries-salvaged"))
        .reduce((sum, { entries }) => sum + Number(entries), 0);
    await eventually(
      salvaged,
      (count) => count >= 2 * keys.length,
      "both copies of every key are in an attic",
    );
    await eventually(
      () => ringcache("status", ...url),
      ({ text }) => ids.every((id) => text.includes(`the attic of ${id}`)),
      "status warns of every attic",
    );
    for (const id of ids)
      expect(await ringcache("restore", path(`${id}/attic`), ...url)).toMatchObject({ code: 0 });
    expect(await valuesAt(nodes[1]!)).toEqual(keys);
    rmSync(path("node-1/attic"), { recursive: true });
    await eventually(
      () => nodes[0]!.status(),
      ({ warnings }) => !warnings.join().includes("attic of node-1"),
      "the warning ends",
    );
  });

  test("the newest disks win over a snapshot that was taken while its node ran", async (context) => {
    const { nodes, killAll, start, save, putBack, path } = await deploy(context);
    save("node-2");
    const values = keys.map((_, i) => (i % 2 === 0 ? "new" : undefined));
    const { http } = nodes[0]!;
    await Promise.all(
      keys.map((key, i) => (values[i] ? http.set(key, "new") : http.request("DELETE", `/delete?key=${key}`))),
    );
    await killAll();
    putBack("node-2");
    expect(await valuesAt((await start())[1]!)).toEqual(values);
    expect(ids.flatMap((id) => readdirSync(path(`${id}/attic`)))).toEqual([]);
  });

  test("a snapshot of the node that was stopped last is never served, and one command recovers the newest data", async (context) => {
    const { nodes, start, save, putBack, refused } = await deploy(context, ids.slice(0, 2));
    save("node-2");
    await Promise.all(keys.map((key) => nodes[0]!.http.set(key, "new")));
    for (const node of nodes) await node.terminate();
    putBack("node-2");
    expect(await ringcache(...(await refused(["node-2"])))).toMatchObject({ code: 0 });
    expect(new Set(await valuesAt((await start())[1]!))).toEqual(new Set(["new"]));
  });

  test("restarted with less memory, a node keeps what fits, counts its evictions, and doesn't bring them back", async (context) => {
    const { nodes, start, path } = await deploy(context, ["node-1"]);
    const many = Array.from({ length: 3_000 }, (_, i) => `key:${i}`);
    await Promise.all(many.map((key) => nodes[0]!.http.set(key, "v".repeat(10_000))));
    await nodes[0]!.terminate();
    const [small] = await start(undefined, ["--data", path("node-1"), "--max-memory", "28mb"]);
    await small!.logged("memory-exceeded");
    await eventually(
      () => small!.stats(),
      (stats) => stats.memory_bytes <= stats.memory_max_bytes,
      "memory usage is within the limit",
    );
    const values = await valuesAt(small!, many);
    const { entries, total_evicted } = await small!.stats();
    expect(entries).toBeGreaterThan(2_300);
    expect(entries + total_evicted).toBe(many.length);
    await small!.terminate();
    const evicted = many.filter((_, i) => values[i] === undefined);
    expect(new Set(await valuesAt((await start())[0]!, evicted))).toEqual(new Set([undefined]));
  });
});

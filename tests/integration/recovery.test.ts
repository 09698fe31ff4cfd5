/** Operator actions on real nodes with data folders. The simulator's operator tries their combinations. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { startNatsServer } from "../support/nats-server.ts";
import { Cluster, eventually, type NodeProcess, Program, settled } from "../support/node-process.ts";

const ids = ["node-1", "node-2", "node-3"];
const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`);

async function valuesAt(node: NodeProcess, asked = keys) {
  const answers = await Promise.all(asked.map((key) => node.http.get(key)));
  expect(answers.filter(({ status }) => status >= 500)).toEqual([]);
  return answers.map(({ body }) => (body as { value?: string }).value);
}

async function ringcache(...args: string[]) {
  const program = new Program(args);
  return { code: (await program.exited).code, text: program.stdout + program.stderr };
}

/** A running cluster in which every key has its name as its value. */
async function deploy({ onTestFinished }: TestContext, members = ids) {
  const root = mkdtempSync(join(tmpdir(), "ringcache-recovery-"));
  const path = (name: string) => join(root, name);
  const nats = await startNatsServer({ storeDir: path("nats") });
  const cluster = new Cluster(nats.url);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
    rmSync(root, { recursive: true });
  });
  const spawn = (id: string, args = ["--data", path(id)]) => cluster.spawn(id, { args });
  const start = async (which = members, args?: string[]) => {
    const nodes = await Promise.all(which.map((id) => spawn(id, args).serving(60_000)));
    await settled(nodes, 60_000);
    return nodes;
  };
  const copy = (from: string, to: string) => {
    rmSync(path(to), { recursive: true, force: true });
    cpSync(path(from), path(to), { recursive: true, filter: (file) => !/(reserve|\.new)$/.test(file) });
  };
  const contents = (id: string) =>
    readdirSync(path(id), { recursive: true, withFileTypes: true })
      .filter((file) => file.isFile() && file.name !== "reserve")
      .map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name), "base64")]);
  const nodes = await start();
  await Promise.all(keys.map((key) => nodes[0]!.http.set(key, key)));
  return {
    ...{ nats, nodes, path, spawn, start },
    killAll: () => cluster.end(),
    save(name: string) {
      // A volume snapshot is atomic; a copy is only while nothing writes.
      const node = nodes.find(({ id }) => id === name);
      node?.signal("SIGSTOP");
      copy(name, `${name}.saved`);
      node?.signal("SIGCONT");
    },
    putBack: (name: string) => copy(`${name}.saved`, name),
    /** Expects the nodes to be refused with their folders unchanged; returns the arguments of the advised command. */
    async refused(which = members) {
      const before = which.map(contents);
      const started = which.map((id) => spawn(id));
      for (const node of started) expect((await node.exited).code).toBe(1);
      expect(which.map(contents)).toEqual(before);
      return /`ringcache (recover [^`]+)`/.exec(started[0]!.stderr)![1]!.split(" ");
    },
  };
}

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
      "it fits",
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

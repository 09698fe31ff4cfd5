/** The manual's procedures for data folders and backups, with the commands as printed. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { describe, expect, type TestContext, test } from "vitest";
import {
  changeAll,
  deploy,
  ids,
  keys,
  printedCommands,
  urlOf,
  valuesAt,
} from "../support/processes/deployment.ts";
import { eventually, type NodeProcess, settled } from "../support/processes/node-process.ts";

type Deployment = Awaited<ReturnType<typeof deploy>>;

const nothing = keys.map(() => undefined);
const stopAll = (nodes: readonly NodeProcess[]) => Promise.all(nodes.map((node) => node.terminate()));
const ready = (node: NodeProcess) =>
  eventually(
    () => node.http.request("GET", "/ready"),
    ({ status }) => status === 200,
    `${node.id} is ready`,
    60_000,
  );

/** Returns the outcome of the last command. `flag` is added to `restore`. */
async function restoreAttic({ shell }: Deployment, id: string, node: NodeProcess, flag = "") {
  const [inspect, restore] = printedCommands("operations/recovery.md", "The attic").map((line) =>
    line.replaceAll("DIR", id),
  );
  expect(await shell(inspect!)).toMatchObject({ code: 0 });
  return shell(restore!.replace(" &&", ` ${flag} &&`), node);
}

/** node-1 stops early, and later all nodes start once without their volumes. */
async function staleAndNewAttics(context: TestContext) {
  const deployment = await deploy(context);
  const { nodes, start, killAll } = deployment;
  await nodes[0]!.terminate();
  const values = await changeAll(nodes[1]!);
  await stopAll(nodes.slice(1));
  await start(ids, []);
  await killAll();
  const restarted = await start();
  await Promise.all(restarted.map(ready));
  expect(await valuesAt(restarted[0]!)).toEqual(nothing);
  return { deployment, restarted, values };
}

describe.concurrent("the attic", () => {
  test.for([
    ["oldest", ids],
    ["newest", ids.toReversed()],
  ] as const)("restoring the %s first gives the newest values and deletions", async ([, order], context) => {
    const { deployment, restarted, values } = await staleAndNewAttics(context);
    let nodes = restarted;
    for (const id of order) {
      expect(await restoreAttic(deployment, id, nodes[0]!)).toMatchObject({ code: 0 });
      expect(readdirSync(deployment.path(`${id}/attic`))).toEqual([]);
      // The record of what has been restored must survive a restart.
      if (id !== order[0]) continue;
      await stopAll(nodes);
      nodes = await deployment.start();
      // Until it is ready, a node may still be adding to its attic.
      await Promise.all(nodes.map(ready));
    }
    expect(await valuesAt(nodes[1]!)).toEqual(values);
    const stats = await Promise.all(nodes.map((node) => node.stats()));
    const total = (name: "entries" | "entries_with_ttl") => stats.reduce((sum, one) => sum + one[name], 0);
    const count = values.filter(Boolean).length;
    expect([total("entries"), total("entries_with_ttl")]).toEqual([count, 0]);
    expect((await deployment.shell("ringcache backup all.bak", nodes[0])).text).toContain(
      `Saved ${count} entries`,
    );
  });

  test("a key that was written since fails the restore, and the attic stays until the operator decides", async (context) => {
    const { deployment, restarted, values } = await staleAndNewAttics(context);
    const node = restarted[0]!;
    await node.http.set("key:1", "live");
    const outcomes = await Promise.all(ids.map((id) => restoreAttic(deployment, id, node)));
    const failed = ids.filter((_, i) => outcomes[i]!.code !== 0);
    expect(failed.length).toBeGreaterThanOrEqual(2);
    for (const id of failed) {
      expect(outcomes[ids.indexOf(id)]).toEqual({ code: 1, text: expect.stringMatching(/newer: key:1\n/) });
      expect(readdirSync(deployment.path(`${id}/attic`))).not.toEqual([]);
    }
    expect(await valuesAt(node)).toEqual(values.with(1, "live"));
    for (const id of failed)
      expect(await restoreAttic(deployment, id, node, "--replace")).toMatchObject({ code: 0 });
    expect(await valuesAt(node)).toEqual(values);
  });

  test("a late disk's newer values replace those of the stale disk that the cluster resumed from", async (context) => {
    const deployment = await deploy(context, ["node-1"], ["--recovery-wait", "2s", "--partitions", "16"]);
    const { nats, nodes, putBack, save, spawn } = deployment;
    // Snapshot the disk now: with a later state, node-1 would know of node-2 and might wait for it.
    save("node-1");
    const second = await spawn("node-2").serving();
    await settled([nodes[0]!, second], 60_000);
    await nodes[0]!.terminate();
    const values = await changeAll(second);
    await second.terminate();
    await nats.kill();
    nats.wipe();
    await nats.restart();
    putBack("node-1");
    const first = await spawn("node-1").serving(60_000);
    await settled([first], 90_000);
    expect(await valuesAt(first)).toEqual(keys);
    const late = await spawn("node-2").serving();
    await ready(late);
    expect(await restoreAttic(deployment, "node-2", late)).toMatchObject({ code: 0 });
    expect(await valuesAt(first)).toEqual(values);
  });

  test("one flipped bit in a lone node's journal loses one write", async (context) => {
    const deployment = await deploy(context, ["node-1"]);
    const { nodes, path, spawn, start } = deployment;
    const journal = path("node-1/journal/1.log");
    const more = keys.map((key) => `more:${key}`);
    for (const key of more) await nodes[0]!.http.set(key, key);
    await nodes[0]!.terminate();
    const damaged = readFileSync(journal);
    damaged[damaged.indexOf(more[0]!)]! ^= 1;
    writeFileSync(journal, damaged);
    const [node] = await start();
    expect(node!.events("journal-damaged")[0]!.msg).toMatch(/64 partitions can't be served/);
    expect(node!.events("entries-salvaged")[0]!.msg).toMatch(
      /199 writes after the damage were recovered: moved 399 /,
    );
    expect(readFileSync(path("node-1/attic/journal-1.log")).equals(damaged)).toBe(true);

    await node!.terminate();
    writeFileSync(path("node-1/attic/0.ckpt"), Buffer.alloc(32 * 1024 ** 2));
    const full = spawn("node-1", ["--data", path("node-1"), "--attic-max", "32mb"]);
    expect([(await full.exited).code, full.stderr]).toEqual([1, expect.stringContaining("--attic-max")]);
    const [again] = await start();
    expect(await restoreAttic(deployment, "node-1", again!)).toMatchObject({ code: 0 });
    expect(await valuesAt(again!, [...keys, ...more])).toEqual([...keys, undefined, ...more.slice(1)]);
    await again!.terminate();
    const [last] = await start(undefined, ["--data", path("node-1"), "--attic-max", "32mb"]);
    expect([await valuesAt(last!), readdirSync(path("node-1/attic"))]).toEqual([keys, []]);
  });
});

describe.concurrent("disks", () => {
  test("giving up a lost disk keeps the other keys, and its own keys can be restored from its attic", async (context) => {
    const deployment = await deploy(context, ids, ["--backups", "0"]);
    const { nodes, shell, spawn } = deployment;
    const node = nodes[0]!;
    const owners = await Promise.all(keys.map((key) => node.http.request("GET", `/owner?key=${key}`)));
    await nodes[2]!.kill();
    const [list, giveUp] = printedCommands("operations/recovery.md", "Giving up a lost disk");
    await eventually(
      () => shell(list!, node),
      ({ code, text }) => code === 1 && text.includes("waiting for node-3"),
      "node-3 is awaited",
    );
    expect((await shell("ringcache status", node)).text).toContain("UNAVAILABLE");
    expect(await shell(giveUp!, node)).toMatchObject({ code: 0 });
    await settled(nodes.slice(0, 2));
    const isLost = (i: number) => (owners[i]!.body as { owner: string }).owner === "node-3";
    expect(await valuesAt(node)).toEqual(keys.map((key, i) => (isLost(i) ? undefined : key)));
    await ready(await spawn("node-3").serving());
    expect(await restoreAttic(deployment, "node-3", node)).toMatchObject({ code: 0 });
    expect(await valuesAt(node)).toEqual(keys);
  });

  test("moving one node's folder and replacing the others' disks in turn loses nothing", async (context) => {
    const { nodes, copy, path, spawn } = await deploy(context);
    const values = await changeAll(nodes[0]!);
    for (const [i, id] of ids.entries()) {
      await nodes[i]!.terminate();
      if (i === 0) copy(id, `${id}-new`);
      rmSync(path(id), { recursive: true });
      nodes[i] = await spawn(id, ["--data", path(`${id}-new`)]).serving();
      await ready(nodes[i]);
    }
    expect(await valuesAt(nodes[0]!)).toEqual(values);
  });
});

describe.concurrent("backups", () => {
  test("a backup restores every value into another cluster", async (context) => {
    const { nodes, shell, start } = await deploy(context, ["node-1"]);
    const [other] = await start(["other-1"], ["--platform", "other"]);
    for (const line of printedCommands("operations/backups.md", "Backups")) {
      const local = line
        .replace("http://node-1:8080", urlOf(nodes[0]!))
        .replace("http://other-1:8080", urlOf(other!));
      expect(await shell(local, nodes[0]), line).toMatchObject({ code: 0 });
    }
    expect(await valuesAt(other!)).toEqual(keys);
    await changeAll(other!);
    expect(await shell("gunzip < cache.gz | ringcache restore - --replace", other)).toMatchObject({
      code: 0,
    });
    expect(await valuesAt(other!)).toEqual(keys);
  });

  test("a different --partitions is refused with an explanation, and the documented procedure changes the count", async (context) => {
    const members = ids.slice(0, 2);
    const { nodes, path, shell, spawn, start } = await deploy(context, members, ["--partitions", "64"]);
    const [backup, restore] = printedCommands("operations/backups.md", "Changing the partition count");
    expect(await shell(backup!.replace("URL", urlOf(nodes[0]!)))).toMatchObject({ code: 0 });
    await stopAll(nodes);
    const refused = spawn("node-1", ["--data", path("node-1"), "--partitions", "256"]);
    expect((await refused.exited).code).toBe(1);
    expect(refused.stderr).toMatch(/written with --partitions 64.*"Changing the partition count"/s);
    const options = (id: string) => [
      "--data",
      path(`${id}-new`),
      "--partitions",
      "256",
      "--platform",
      "larger",
    ];
    const larger = await Promise.all(members.map((id) => spawn(id, options(id)).serving()));
    expect(await shell(restore!.replace("URL", urlOf(larger[0]!)))).toMatchObject({ code: 0 });
    expect((await larger[1]!.stats()).ring.num_partitions).toBe(256);
    expect(await valuesAt(larger[1]!)).toEqual(keys);
    expect(await valuesAt((await start())[0]!)).toEqual(keys);
  });
});

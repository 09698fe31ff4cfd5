/** The procedures of the manual for running, securing and restarting servers, with the commands as printed. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { expectEntries, writeEntries } from "../support/clients/numbered-entries.ts";
import { freePort } from "../support/free-port.ts";
import { Cluster, type NodeProcess, Program, settled } from "../support/processes/node-process.ts";
import { commandsOf, inlineCommand, Shell, sectionOf } from "../support/runbook.ts";
import { startNatsServer } from "../support/servers/nats.ts";

let dir: string;
let shell: Shell;
let cluster: Cluster;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "ringcache-runbooks-"));
  shell = new Shell(dir);
  cluster = new Cluster(join(dir, "store"), ["--partitions", "8"]);
});
afterEach(async () => {
  await cluster.end();
  rmSync(dir, { recursive: true });
});

const urlOf = ({ httpPort }: NodeProcess): string => `http://127.0.0.1:${httpPort}`;
const startAs = (command: string): Promise<NodeProcess> =>
  cluster.add(shell.spawn(command, { node: "node-1", nats: cluster.nats })).serving();

/** Starts the three servers of a walk-through on `store`, runs its other commands, and returns their output. */
async function walkThrough(printed: readonly string[], store: string): Promise<string> {
  const ports = new Map<string, number>();
  for (const port of ["8081", "8082", "8083", "6381", "6382", "6383"]) ports.set(port, await freePort());
  const commands = printed.map((line) =>
    line.replace("npx ", "").replace(/(808|638)\d/g, (port) => String(ports.get(port))),
  );
  for (const [i, command] of commands.slice(0, 3).entries()) {
    const args = command
      .replace(/\.\/\.ringcache|nats:\/\/localhost:4222/, store)
      .split(" ")
      .slice(1);
    const server = new Program(args);
    onTestFinished(async () => void (await server.kill()));
    await expect
      .poll(async () => (await fetch(`http://localhost:${ports.get(`808${i + 1}`)}/ready`)).ok)
      .toBe(true);
  }
  let output = "";
  for (const command of commands.slice(3)) output += `${await shell.succeed(command)}\n`;
  return output;
}

test("the README's three servers share a key through NATS", async () => {
  const [startNats, ...commands] = commandsOf("../README.md", "To serve other languages");
  const [program, ...args] = startNats!.split(" ");
  expect(program).toBe("nats-server");
  // Only the printed arguments may enable JetStream.
  const nats = await startNatsServer({ jetstream: false, args: [...args, "-sd", join(dir, "nats")] });
  onTestFinished(() => nats.stop());
  const output = await walkThrough(commands, `nats://localhost:${nats.port}`);
  expect(output).toMatch(/"value":"Alice".*Alice\n.*"owner":"node-.*"deleted":true.*"node_id":"node-1"/s);
  expect(output).toMatch(/^state +healthy$/m);
});

test("the three servers of the servers guide share a key", async () => {
  const output = await walkThrough(commandsOf("guides/servers.md", "Running servers"), join(dir, "store"));
  expect(output).toMatch(/"success":true.*Alice\n/s);
  expect(output).toMatch(/^state +healthy$/m);
});

test("adding users gives each the permissions that the manual describes", async () => {
  const commands = commandsOf("operations/security.md", "Users");
  writeFileSync(join(dir, "password.txt"), "from-file\n");
  for (const command of commands.slice(0, -1)) await shell.succeed(command, "as-typed\n");
  shell.placeholders[":6379"] = "127.0.0.1:0";
  const url = urlOf(await startAs(commands.at(-1)!));
  const as = (user: string, command: string) =>
    shell.run(`RINGCACHE_USER=${user} ringcache ${command} --url ${url}`);
  expect((await as("shop:from-file", "set shop:1 Alice")).code).toBe(0);
  expect((await as("ops:as-typed", "get shop:1")).stdout.trim()).toBe("Alice");
  expect((await as("shop:from-file", "set other Bob")).code).toBe(1);
  expect((await as("grafana:as-typed", "get shop:1")).code).toBe(1);
  expect((await as("grafana:as-typed", "status")).stdout).toMatch(/^state +healthy$/m);
});

test("a node serves TLS with a development certificate, and renews it without a restart", async () => {
  const [make, start, status] = commandsOf("operations/security.md", "TLS") as [string, string, string];
  await shell.succeed(make);
  const node = await startAs(start);
  shell.placeholders["8080"] = String(node.httpPort);
  await shell.succeed(status.replace("status", "set key value"));
  await shell.succeed(make);
  await node.logged("file-reloaded");
  expect(await shell.succeed(status)).toMatch(/^state +healthy$/m);
  expect((await shell.succeed(status.replace("status", "get key"))).trim()).toBe("value");
});

test("the peer secret moves from NATS to a file, and is then replaced", async () => {
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  const start = (id: string, ...args: string[]) => cluster.spawn(id, { nats: nats.url, args }).serving();
  const nodes = [await start("a"), await start("b")];
  await settled(nodes);
  await writeEntries(nodes[0]!, 1);

  // What the two `nats kv` commands do.
  const bucket = inlineCommand("operations/security.md", "Between nodes", "nats kv ls").split(" ").at(-1);
  const admin = await connect({ servers: nats.url });
  onTestFinished(() => admin.close());
  const { streams } = await jetstreamManager(admin);
  const { state } = await streams.info(`KV_${bucket}`, { subjects_filter: ">" });
  const key = Object.keys(state.subjects!).find((subject) => subject.endsWith("settings"))!;
  const old = (await streams.getMessage(`KV_${bucket}`, { last_by_subj: key }))!.json<{ secret: string }>()
    .secret;

  const file = join(dir, "secret");
  writeFileSync(file, `${old}\n`);
  for (const [i, { id }] of nodes.entries()) {
    await nodes[i]!.terminate();
    nodes[i] = await start(id, "--secret-file", file);
    await nodes[i].logged("ready");
  }
  const fresh = (
    await shell.succeed(inlineCommand("operations/security.md", "Between nodes", "openssl"))
  ).trim();
  for (const [step, lines] of [[old, fresh], [fresh, old], [fresh]].entries()) {
    writeFileSync(file, `${lines.join("\n")}\n`);
    for (const node of nodes) {
      node.signal("SIGHUP");
      await expect.poll(() => node.events("file-reloaded")).toHaveLength(step + 1);
    }
  }
  expect(readFileSync(file, "utf8")).not.toContain(old);
  await expectEntries(await start("c", "--secret-file", file), 1);
});

test("nodes with disks are removed one after the other, and the last has every value", async () => {
  const nodes = await Promise.all(
    ["a", "b", "c"].map((id) => cluster.start(id, { args: ["--data", join(dir, id)] })),
  );
  await settled(nodes);
  const [last, ...leaving] = nodes as [NodeProcess, ...NodeProcess[]];
  shell.env.RINGCACHE_URL = urlOf(last);
  const said: string[] = [];
  for (const [round, node] of leaving.entries()) {
    await writeEntries(node, round);
    shell.placeholders.URL = urlOf(node);
    await shell.succeed(inlineCommand("guides/servers.md", "Stopping a node", "ringcache drain"));
    said.push(
      await shell.succeed(inlineCommand("guides/servers.md", "Stopping a node", "ringcache rebalance")),
    );
    expect((await node.exited).code).toBe(0);
    await expectEntries(last, round);
  }
  expect(said).toEqual([
    "Balanced and fully replicated: 8 partitions on 2 nodes.\n",
    expect.stringContaining("8 partitions have fewer than 2 copies"),
  ]);
});

test("systemd's ExecStartPost paces a rolling restart, and ends when the node has exited", async () => {
  const [, wait] = /^ExecStartPost=(.*)$/m.exec(sectionOf("operations/upgrading.md", "Rolling restarts"))!;
  const startUnit = async (id: string, ...args: string[]) => {
    const http = `127.0.0.1:${await freePort()}`;
    const node = cluster.spawn(id, { http, args });
    shell.env.MAINPID = String(node.pid);
    return { node, code: (await shell.run(wait!.replace("localhost:8080", http))).code };
  };
  const nodes = [await cluster.start("a"), await cluster.start("b")];
  await settled(nodes);
  await writeEntries(nodes[0]!, 1);
  for (const [i, { id }] of nodes.entries()) {
    await nodes[i]!.kill();
    const { node, code } = await startUnit(id);
    expect(code).toBe(0);
    nodes[i] = await node.serving();
  }
  await expectEntries(nodes[0]!, 1);
  expect((await startUnit("c", "--backups", "many")).code).toBe(1);
});

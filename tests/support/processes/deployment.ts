/** Real nodes with data folders and their NATS, for tests that act as an operator. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, type TestContext } from "vitest";
import { Shell, sectionOf } from "../runbook.ts";
import { startNatsServer } from "../servers/nats.ts";
import { Cluster, type NodeProcess, Program, settled } from "./node-process.ts";

export const ids = ["node-1", "node-2", "node-3"];
export const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`);

export async function valuesAt(node: NodeProcess, asked = keys) {
  const answers = await Promise.all(asked.map((key) => node.http.get(key)));
  expect(answers.filter(({ status }) => status >= 500)).toEqual([]);
  return answers.map(({ body }) => (body as { value?: string }).value);
}

/** Gives each key a new value, and deletes every third. Returns what {@link valuesAt} must find. */
export async function changeAll({ http }: NodeProcess, label = "new") {
  const values = keys.map((key, i) => (i % 3 === 0 ? undefined : `${label} ${key}`));
  const answers = await Promise.all(
    keys.map((key, i) =>
      values[i] ? http.set(key, values[i]) : http.request("DELETE", `/delete?key=${key}`),
    ),
  );
  expect(answers.filter(({ status }) => status >= 500)).toEqual([]);
  return values;
}

export async function ringcache(...args: string[]) {
  const program = new Program(args);
  return { code: (await program.exited).code, text: program.stdout + program.stderr };
}

export const urlOf = (node: NodeProcess) => `http://127.0.0.1:${node.httpPort}`;

/** The commands under a heading of the manual, in order: the lines of `sh` blocks, and `ringcache` commands in lists. */
export function printedCommands(page: string, heading: string): string[] {
  const found = sectionOf(page, heading).matchAll(/^```sh\n([^`]+)\n```|^\d\. Run `(ringcache [^`]+)`/gm);
  return [...found].flatMap(([, block, step]) => (block ?? step!).split("\n"));
}

/** The `recover` command that a message advises. */
export const adviceIn = (message: string) => /`(ringcache recover [^`]+)`/.exec(message)![1]!;

/** A running cluster in which every key has its name as its value. `common`: options of every node. */
export async function deploy({ onTestFinished }: TestContext, members = ids, common: string[] = []) {
  const root = mkdtempSync(join(tmpdir(), "ringcache-recovery-"));
  const path = (name: string) => join(root, name);
  const nats = await startNatsServer({ storeDir: path("nats") });
  // Each start of a cluster moves partitions between disks, and these tests start many.
  const cluster = new Cluster(nats.url, [...(members.length > 1 ? ["--partitions", "16"] : []), ...common]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
    rmSync(root, { recursive: true });
  });
  const terminal = new Shell(root);
  const spawn = (id: string, args = ["--data", path(id)], store = nats.url) =>
    cluster.spawn(id, { args, nats: store });
  const start = async (which = members, args?: string[], store?: string) => {
    const nodes = await Promise.all(which.map((id) => spawn(id, args, store).serving(60_000)));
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
    ...{ nats, nodes, path, spawn, start, copy },
    killAll: () => cluster.end(),
    /** Runs a command line in the deployment's folder. `node` and the deployment's NATS are the defaults. */
    async shell(line: string, node?: NodeProcess) {
      const url = node === undefined ? "" : `RINGCACHE_URL=${urlOf(node)}`;
      const { code, stdout, stderr } = await terminal.run(
        `export RINGCACHE_NATS=${nats.url} ${url}; ${line}`,
      );
      return { code, text: stdout + stderr };
    },
    save(name: string) {
      // A volume snapshot is atomic, but a file copy is consistent only while nothing writes.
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
      return adviceIn(started[0]!.stderr).split(" ").slice(1);
    },
  };
}

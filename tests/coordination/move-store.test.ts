/** The steps of `docs/operations/coordination.md` that move a cluster from one coordination store to another. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LibraryProcess } from "../support/processes/library-process.ts";
import { Cluster, type NodeProcess, Program, settled } from "../support/processes/node-process.ts";
import { backends, type TestStore } from "../support/servers/test-store.ts";

const ids = ["node-1", "node-2", "node-3"];
let folder: string;
let stores: TestStore[];
let cluster: Cluster;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-move-"));
  stores = await Promise.all(backends.map(({ start }) => start()));
  cluster = new Cluster("", ["--partitions", "16"]);
});
afterEach(async () => {
  await cluster.end();
  await Promise.all(stores.map((store) => store.stop()));
  rmSync(folder, { recursive: true });
});

const keysOf = (round: number): string[] => Array.from({ length: 100 }, (_, i) => `${round}:${i}`);

async function succeed(...args: string[]): Promise<void> {
  const command = cluster.add(new Program(args));
  const { code } = await command.exited;
  expect(code, command.stderr).toBe(0);
}

test("a cluster with data folders moves to every backend, and then back to each", async () => {
  const spawn = (id: string, { url }: TestStore): NodeProcess =>
    cluster.spawn(id, { nats: url, args: ["--data", join(folder, id)] });
  const written: string[] = [];
  for (const [round, store] of [...stores, ...stores].entries()) {
    if (round >= stores.length) {
      // This store still has an older map of the cluster.
      const refused = spawn("node-1", store);
      expect((await refused.exited).code).toBe(1);
      const printed = /`ringcache (recover [^`]+)`/.exec(refused.stderr)![1]!.split(" ");
      // The message omits the credentials, which the operator adds.
      await succeed(...printed.map((word) => (word.startsWith("postgres://") ? store.url : word)));
    }
    const nodes = await Promise.all(ids.map((id) => spawn(id, store).serving()));
    await settled(nodes);
    for (const key of written) {
      expect((await nodes[0]!.http.request("GET", `/get?key=${key}`)).body).toMatchObject({ value: key });
    }
    for (const key of keysOf(round)) {
      expect((await nodes[1]!.http.request("POST", "/set", { key, value: key })).status).toBe(200);
      written.push(key);
    }
    await Promise.all(nodes.map((node) => node.terminate()));
  }
});

test("applications without data folders move through every backend with a backup", async () => {
  const written: string[] = [];
  for (const [round, { url: coordination }] of stores.entries()) {
    const apps = await Promise.all(
      [1, 2].map(() => cluster.add(new LibraryProcess({ kind: "cache", options: { coordination } })).ready()),
    );
    const target = ["--coordination", coordination];
    if (round > 0) await succeed("restore", join(folder, `${round - 1}.backup`), ...target);
    for (const key of written) expect(await apps[0]!.do("get", key)).toEqual({ key });
    for (const key of keysOf(round)) {
      await apps[1]!.do("set", key, { key });
      written.push(key);
    }
    await succeed("backup", join(folder, `${round}.backup`), ...target);
    await Promise.all(apps.map((program) => program.kill()));
  }
});

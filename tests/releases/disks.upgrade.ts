import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, Program, settled } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { lastRelease, prebuild, programOf } from "./releases.ts";

prebuild(lastRelease.commit);

test("data folders of the last release survive an upgrade, a rollback and a crash, with empty attics", async () => {
  const old = programOf(lastRelease.commit);
  const folder = mkdtempSync(join(tmpdir(), "ringcache-upgrade-"));
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "16"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
    rmSync(folder, { recursive: true });
  });
  const start = (id: string, script?: string) =>
    cluster.spawn(id, { script, args: ["--data", join(folder, id)] }).serving();
  const ids = ["node-1", "node-2", "node-3"];
  const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`);
  let nodes = await Promise.all(ids.map((id) => start(id, old)));
  let value: string | undefined;
  const checkAndOverwrite = async (next: string) => {
    await settled(nodes);
    const answers = await Promise.all(keys.map((key) => nodes[0]!.http.get(key)));
    expect(new Set(answers.map(({ body }) => (body as { value?: string }).value))).toEqual(new Set([value]));
    value = next;
    await Promise.all(keys.map((key) => nodes[1]!.http.set(key, next)));
  };
  await checkAndOverwrite("first");

  const steps: [node: number, script?: string][] = [[0], [1], [0, old], [2], [0]];
  for (const [step, [i, script]] of steps.entries()) {
    await nodes[i]!.terminate();
    nodes[i] = await start(ids[i]!, script);
    await checkAndOverwrite(`step ${step}`);
  }
  const finish = new Program(["upgrade", "--finish", "--url", `http://127.0.0.1:${nodes[0]!.httpPort}`]);
  expect((await finish.exited).code).toBe(0);
  await checkAndOverwrite("new level");
  await cluster.end();
  nodes = await Promise.all(ids.map((id) => start(id)));
  await checkAndOverwrite("last");
  expect(ids.flatMap((id) => readdirSync(join(folder, id, "attic")))).toEqual([]);
});

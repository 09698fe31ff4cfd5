/** Recovery of nodes that live in an application's process, or in `ringcache dev`. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { eventually, Program } from "../support/processes/node-process.ts";
import { shareCluster } from "../support/processes/shared-cluster.ts";

const shared = shareCluster();
const folder = mkdtempSync(join(tmpdir(), "ringcache-recovery-"));
const keysOf = (length: number) => Array.from({ length }, (_, i) => `key:${i}`);
let scripts = 0;

afterAll(() => rmSync(folder, { recursive: true }));

function application(code: string): Program {
  const file = join(folder, `${scripts++}.mjs`);
  writeFileSync(
    file,
    `import { createCache, Embedded } from "${new URL("../../dist/index.js", import.meta.url)}";\n${code}`,
  );
  return shared.cluster.add(new Program([], file));
}

const printed = (program: Program, text: string) =>
  program.until(() => program.stdout.includes(text) || undefined, text, 60_000);

test("an application that throws right after createCache loses nothing", async () => {
  const data = JSON.stringify({ dir: join(folder, "embedded"), fsync: "always" });
  const open = `const cache = await createCache({ coordination: new Embedded(), data: ${data} }), keys = ${JSON.stringify(keysOf(200))};`;
  await application(`${open} await Promise.all(keys.map((key) => cache.set(key, key))); await cache.close();`)
    .exited;
  for (let i = 0; i < 2; i++) {
    const failing = application(`${open} throw new Error("misconfigured");`);
    await failing.exited;
    expect(failing.stderr).toContain("Error: misconfigured");
  }
  const reader = application(
    `${open} console.log(String(await Promise.all(keys.map((key) => cache.get(key))))); await cache.close();`,
  );
  await reader.exited;
  expect(reader.stdout).toBe(`${keysOf(200)}\n`);
});

test("ringcache dev keeps its entries when --nodes changes, and refuses too few nodes", async () => {
  const dev = (nodes: number) =>
    shared.cluster.add(
      new Program([
        "dev",
        "--http",
        "127.0.0.1:0",
        "--redis",
        "off",
        "--data",
        join(folder, "dev"),
        "--nodes",
        `${nodes}`,
      ]),
    );
  const keys = keysOf(200);
  for (const [run, nodes] of [3, 4, 4].entries()) {
    const program = dev(nodes);
    await printed(program, "Ctrl-C");
    const url = `${/node-1 +(http\S+)/.exec(program.stdout)![1]}/entries`;
    if (run === 0) await Promise.all(keys.map((key) => fetch(`${url}/${key}`, { method: "PUT", body: key })));
    expect(await Promise.all(keys.map(async (key) => (await fetch(`${url}/${key}`)).text()))).toEqual(keys);
    program.signal("SIGINT");
    expect((await program.exited).code).toBe(0);
  }
  const small = dev(1);
  expect([(await small.exited).code, small.stderr]).toEqual([1, expect.stringContaining("Raise --nodes")]);
});

test("two of three processes that block their event loops for 8 s lose no entry and no lock", async ({
  onTestFinished,
}) => {
  const nats = shared.nats.url;
  const cache = await createCache({ coordination: nats, node: "a" });
  onTestFinished(() => cache.close());
  const others = ["b", "c"].map((node) =>
    application(`const cache = await createCache(${JSON.stringify({ coordination: nats, node })});
      cache.node.ring.on("fenced", () => console.log("fenced"));
      process.stdin.on("data", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 8000));`),
  );
  const isSettled = () =>
    eventually(
      async () => cache.node.status(),
      ({ members, unsettled_partitions }) =>
        members.filter(({ dead }) => dead === "").length === 3 && unsettled_partitions === 0,
      "three members have settled",
      60_000,
    );
  await isSettled();
  const keys = keysOf(500);
  await Promise.all(keys.map((key) => cache.set(key, key)));
  const lockAll = async () =>
    (await Promise.all(keysOf(30).map((key) => cache.lock(`lock ${key}`, { ttl: 600 })))).filter(Boolean);
  expect(await lockAll()).toHaveLength(30);
  for (const other of others) other.send("block");
  await Promise.all(others.map((other) => printed(other, "fenced")));
  await isSettled();
  expect(await Promise.all(keys.map((key) => cache.get(key)))).toEqual(keys);
  expect(await lockAll()).toEqual([]);
});

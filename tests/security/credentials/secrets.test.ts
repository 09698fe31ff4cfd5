/**
 * Checks that the passwords in a real node's options don't leak into its output, its reports or the process
 * list.
 */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Cluster, type NodeProcess } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const secret = "hunter2";

let nats: NatsServer;
let cluster: Cluster;

beforeAll(async () => {
  nats = await startNatsServer({ args: ["--user", "me", "--pass", secret] });
  const url = nats.url.replace("//", `//me:${secret}@`);
  cluster = new Cluster(url, ["--log-level", "debug", "--redis", "127.0.0.1:0", "--redis-password", secret]);
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
});

function expectSilent(node: NodeProcess): void {
  expect(node.stdout + node.stderr).not.toContain(secret);
}

test("passwords don't appear in the log, reports or the process list, even while NATS is down", async () => {
  const node = await cluster.start("node-1");
  expect(readFileSync(`/proc/${node.pid}/cmdline`, "utf8")).toMatch(
    /^ringcache start --node=node-1 --nats=\*\*\* /,
  );
  for (const path of ["/status", "/cluster", "/stats", "/metrics", "/ready", "/nothing"]) {
    const text = await (await fetch(`http://127.0.0.1:${node.httpPort}${path}`)).text();
    expect(text).not.toContain(secret);
  }
  await nats.terminate();
  await node.logged("nats-disconnected");
  await nats.restart();
  await node.logged("nats-reconnected");
  await node.terminate();
  expectSilent(node);
});

test("passwords don't appear in startup errors", async () => {
  const refused = [
    cluster.spawn("wrong", { nats: nats.url.replace("//", `//me:${secret}x@`) }),
    cluster.spawn("absent", { nats: `nats://me:${secret}@127.0.0.1:1` }),
    cluster.spawn("malformed", { nats: `nats://me:${secret}@host:port` }),
  ];
  for (const node of refused) {
    expect((await node.exited).code).not.toBe(0);
    expect(node.stderr).toMatch(/^ringcache: [^\n]+\n$/);
    expectSilent(node);
  }
});

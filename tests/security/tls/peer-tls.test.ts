/**
 * Tests peer link security on real nodes: which nodes are rejected and with what message, and switching a
 * running cluster to a new secret or to certificates.
 */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { TestAuthority } from "../../support/certificates.ts";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

let authority: TestAuthority;
let strangers: TestAuthority;
let nats: NatsServer;
let cluster: Cluster;

beforeAll(async () => {
  authority = await TestAuthority.create();
  strangers = await TestAuthority.create();
});
afterAll(async () => {
  await authority.remove();
  await strangers.remove();
});
beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--start-timeout", "8s", "--partitions", "16"]);
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
});

const newSecret = (): string => randomBytes(32).toString("hex");

async function secretFile(name: string, ...secrets: readonly string[]): Promise<string> {
  const path = join(authority.dir, name);
  await writeFile(path, `${secrets.join("\n")}\n`);
  return path;
}

async function certified(by: TestAuthority, id: string, peerTls = "certificate"): Promise<string[]> {
  const { ca, cert, key } = await by.make(id, "127.0.0.1");
  return ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca, "--peer-tls", peerTls];
}

/** The one-line error with which a rejected node exits. */
async function refusalOf(node: NodeProcess): Promise<string> {
  expect((await node.exited).code).toBe(1);
  const lines = node.stderr.trim().split("\n");
  expect(lines).toHaveLength(1);
  return lines[0]!.replace(/127\.0\.0\.1:\d+/g, "ADDRESS");
}

/** Reads and writes on every node until the returned function is called. Any error fails the test. */
function load(nodes: readonly NodeProcess[]): () => Promise<void> {
  let isOver = false;
  const loops = nodes.map(async ({ http }, n) => {
    for (let i = 0; !isOver; i++) {
      expect((await http.set(`${n}:${i % 50}`, String(i))).status).toBe(200);
      expect((await http.get(`${n}:${i % 50}`)).body).toMatchObject({ value: String(i) });
    }
  });
  const ended = Promise.all(loops);
  ended.catch(() => {});
  return async () => {
    isOver = true;
    await ended;
  };
}

test("a node with a different secret is rejected with a one-line error", async () => {
  await cluster.start("node-1", { args: ["--secret-file", await secretFile("one", newSecret())] });
  const other = cluster.spawn("node-2", { args: ["--secret-file", await secretFile("other", newSecret())] });
  expect(await refusalOf(other)).toBe(
    "ringcache: node-2 was not admitted to the ring: node-1 can't reach node-2 at ADDRESS: the two nodes have different secrets. " +
      "Either node may be the wrong one: node-2 at ADDRESS, or the member node-1 at ADDRESS. Check their secrets and certificates. " +
      "If node-1 doesn't belong in this cluster, run `ringcache remove node-1 --platform cache-platform --nats nats://ADDRESS`.",
  );
  const wrong = cluster.spawn("node-2", { args: ["--secret-file", await secretFile("short", "abc")] });
  expect(await refusalOf(wrong)).toMatch(/short must contain one or two lines of 64 hexadecimal digits/);
});

test("the peer secret is rotated under load in three steps, after which the old one is rejected", async () => {
  const [old, fresh] = [newSecret(), newSecret()];
  const args = ["--secret-file", await secretFile("shared", old)];
  const nodes = [await cluster.start("node-1", { args }), await cluster.start("node-2", { args })];
  await settled(nodes);
  const end = load(nodes);
  for (const secrets of [[old, fresh], [fresh, old], [fresh]]) {
    const before = nodes.map((node) => node.events("file-reloaded").length);
    await secretFile("shared", ...secrets);
    for (const [i, node] of nodes.entries()) {
      await node.until(() => node.events("file-reloaded")[before[i]!], "the secret is read", 10_000);
    }
  }
  const late = cluster.spawn("node-3", { args: ["--secret-file", await secretFile("late", old)] });
  expect(await refusalOf(late)).toContain("the two nodes have different secrets");
  nodes.push(await cluster.start("node-3", { args }));
  await settled(nodes);
  await end();
});

test("a cluster with peer certificates rejects a node whose certificate is missing, untrusted or for another name", async () => {
  const nodes = [
    await cluster.start("node-1", { args: await certified(authority, "node-1") }),
    await cluster.start("node-2", { args: await certified(authority, "node-2") }),
  ];
  await settled(nodes);
  expect(await refusalOf(cluster.spawn("node-3"))).toBe(
    "ringcache: node-3 can't join the cluster: all members use certificates for the links between them. Start it with --peer-tls certificate.",
  );
  const foreign = cluster.spawn("node-3", { args: await certified(strangers, "node-3") });
  expect(await refusalOf(foreign)).toContain(
    "at ADDRESS: the peer's certificate is not signed by a trusted CA.",
  );
  const { ca, cert, key } = await authority.make("node-9");
  const files = ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca];
  const misnamed = cluster.spawn("node-3", { args: [...files, "--peer-tls", "certificate"] });
  expect(await refusalOf(misnamed)).toContain("the peer's certificate doesn't name node-3 or 127.0.0.1.");
  await settled(nodes);
});

test("rolling restarts from plain links to the secret and then to certificates lose no data", async () => {
  const ids = ["node-1", "node-2", "node-3"];
  const nodes: NodeProcess[] = [];
  for (const id of ids) nodes.push(await cluster.start(id, { args: await certified(authority, id, "off") }));
  await settled(nodes);
  for (let i = 0; i < 100; i++) await nodes[0]!.http.set(`key:${i}`, "v");
  for (const peerTls of ["secret", "certificate"]) {
    for (const [i, id] of ids.entries()) {
      await nodes[i]!.terminate();
      nodes[i] = await cluster.start(id, { args: await certified(authority, id, peerTls) });
      await settled(nodes);
    }
  }
  for (let i = 0; i < 100; i++) expect((await nodes[i % 3]!.http.get(`key:${i}`)).status).toBe(200);
});

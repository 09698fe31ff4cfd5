/** A failed start prints a one-line error and doesn't disturb the running cluster. */
import { connect, createServer } from "node:net";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { freePort } from "../support/free-port.ts";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";

let nats: NatsServer;
let cluster: Cluster;
let nodes: NodeProcess[];
let epoch: number;
let sets = 0;

beforeAll(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url);
  nodes = await Promise.all(["node-1", "node-2"].map((id) => cluster.start(id)));
  await settled(nodes);
  epoch = (await nodes[0]!.status()).epoch;
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
});

// After each failed start, the running cluster must still serve, with an unchanged partition map.
afterEach(async () => {
  const key = `key:${++sets}`;
  expect((await nodes[0]!.http.set(key, "v")).status).toBe(200);
  expect((await nodes[1]!.http.get(key)).body).toMatchObject({ found: true, value: "v" });
  for (const node of nodes) {
    const status = await node.status();
    expect([status.epoch, status.members.map(({ id }) => id)]).toEqual([epoch, expect.any(Array)]);
    expect(status.members.map(({ id }) => id).sort()).toEqual(["node-1", "node-2"]);
    expect(node.log.filter(({ level }) => level === "error")).toEqual([]);
  }
});

/** Starts a node that must fail, and returns its error message. */
async function refused(node: string, args: readonly string[], code = 1, url = nats.url): Promise<string> {
  const process = cluster.spawn(node, { args, nats: url });
  await expect.poll(() => process.isRunning).toBe(false);
  const exit = await process.exited;
  expect(process.stderr).toMatch(/^ringcache: [^\n]+\n$/);
  expect(exit).toEqual({ code, signal: null });
  expect(process.events("serving")).toEqual([]);
  return process.stderr;
}

test("startup fails if no NATS server is at the URL", async () => {
  const url = `nats://127.0.0.1:${await freePort()}`;
  const sentence = await refused("node-3", [], 1, url);
  expect(sentence).toContain(url);
  expect(sentence).toContain("nats-server -js");
  expect(sentence).toContain("ringcache dev");
});

test("startup fails if the server at the NATS URL accepts the connection but never responds", async () => {
  const server = createServer(() => {});
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  const url = `nats://127.0.0.1:${typeof address === "object" ? address?.port : ""}`;
  const sentence = await refused("node-3", [], 1, url);
  server.close();
  expect(sentence).toContain(url);
});

test("startup fails on a NATS server without JetStream", async () => {
  const plain = await startNatsServer({ jetstream: false });
  try {
    const sentence = await refused("node-3", [], 1, plain.url);
    expect(sentence).toContain("JetStream");
  } finally {
    await plain.stop();
  }
});

test("startup fails if a live node has the same id", async () => {
  const sentence = await refused("node-1", []);
  expect(sentence).toContain('node "node-1" is already running');
});

test("startup fails if the cluster has a different partition count", async () => {
  const sentence = await refused("node-3", ["-partitions", "128"]);
  expect(sentence).toContain("64 partitions");
  expect(sentence).toContain("128");
});

test("startup fails if the HTTP port is in use", async () => {
  const sentence = await refused("node-3", ["-http", `127.0.0.1:${nodes[0]!.httpPort}`]);
  expect(sentence).toContain(String(nodes[0]!.httpPort));
  expect(sentence).toContain("in use");
});

test("startup fails if the peer port is in use", async () => {
  const { members } = await nodes[0]!.status();
  const port = members[0]!.peer.split(":").at(-1)!;
  const sentence = await refused("node-3", ["--peer-port", `127.0.0.1:${port}`]);
  expect(sentence).toContain(port);
  expect(sentence).toContain("The peer port can't listen");
  // The node that has the port is still listening.
  await new Promise<void>((resolve, reject) => {
    const socket = connect(Number(port), "127.0.0.1", () => {
      socket.destroy();
      resolve();
    });
    socket.on("error", reject);
  });
});

test("startup fails for an invalid node or cluster name", async () => {
  for (const name of ["", "a b", "a/b", "é", "a".repeat(65)]) {
    expect(await refused(name, [])).toContain("node");
  }
  for (const name of ["a b", "a.b", "a".repeat(65)]) {
    expect(await refused("node-3", ["-platform", name])).toContain("platform");
  }
});

test("startup fails with exit code 2 for an invalid option", async () => {
  for (const args of [
    ["-partitions", "0"],
    ["-partitions", "many"],
    ["--nope", "1"],
    ["-http", "x:y:z"],
  ]) {
    const sentence = await refused("node-3", args, 2);
    expect(sentence).toContain(args[0]!.replace(/^-+/, ""));
  }
});

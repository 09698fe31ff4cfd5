/** Machines that reach the coordination store through a proxy on their own 127.0.0.1. Needs network namespaces. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { Network, whyNoNetwork } from "../support/chaos/network.ts";
import { Cluster, type NodeProcess, Program, settled } from "../support/processes/node-process.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { PostgresServer, startPgBouncer, urlOf } from "../support/servers/postgres.ts";

const machines = ["a", "b"];
const tunnel = fileURLToPath(new URL("tunnel.mjs", import.meta.url));
const proxyPort = 5432;
const natsUrl = `nats://127.0.0.1:${proxyPort}`;
const why = whyNoNetwork();

let network: Network;
let server: PostgresServer;
let cluster: Cluster;

beforeAllWith(["postgres", "pgbouncer"], async () => {
  if (why !== undefined) return;
  network = new Network([...machines, "nats"], { bridge: "docker0" });
  server = await PostgresServer.start({
    host: `127.0.0.1,${network.gateway}`,
    hba: ["host all all samenet scram-sha-256"],
  });
});
beforeEach((context) => {
  // A node that waited for its start to time out would outlast the test.
  cluster = new Cluster(urlOf(proxyPort), ["--partitions", "4", "--start-timeout", "10m"]);
  if (why !== undefined) context.skip(why);
});
afterEach(async () => {
  await cluster?.end();
  await server?.sql("DROP SCHEMA IF EXISTS ringcache CASCADE");
});
afterAll(async () => {
  await server?.stop();
  network?.remove();
});

async function startProxies(...target: (string | number)[]): Promise<void> {
  for (const machine of machines) {
    const proxy = cluster.add(
      new Program([proxyPort, ...target].map(String), tunnel, network.launcher(machine)),
    );
    await proxy.until(() => proxy.stdout || undefined, "the proxy listens", 30_000);
  }
}

/** Through its Unix socket, the server learns nothing about a client's address, and looks like a local one. */
const socketOf = ({ folder, port }: { folder: string; port: number }): string => `${folder}/.s.PGSQL.${port}`;

/** The first letter of `id` names the machine. */
function spawn(id: string, args: readonly string[] = [], nats = cluster.nats): NodeProcess {
  const http = `${network.address(id[0]!)}:0`;
  return cluster.spawn(id, { http, args: ["--insecure", ...args], nats, launcher: network.launcher(id[0]!) });
}

async function expectOneCache(first: NodeProcess, second: NodeProcess): Promise<void> {
  await settled([await first.serving(), await second.serving()]);
  await first.http.set("key", "shared");
  expect((await second.http.get("key")).body).toMatchObject({ value: "shared" });
}

async function expectRefusal(node: NodeProcess, wrong: string): Promise<void> {
  expect((await node.exited).code).toBe(1);
  expect(node.stderr).toContain(
    `Set --advertise (advertiseHost in the library) to a network address on ${wrong},`,
  );
}

test("behind proxies, nodes advertise the address that PostgreSQL sees", async () => {
  await startProxies(network.gateway, server.port);
  await expectOneCache(spawn("a"), spawn("b"));
});

test("behind a proxy, a node in protected mode still sends Redis Cluster clients to loopback", async () => {
  await startProxies(network.gateway, server.port);
  const node = cluster.spawn("a", { args: ["--redis", ":6379"], launcher: network.launcher("a") });
  expect(await node.logged("serving", 30_000)).toMatchObject({ redisCluster: "127.0.0.1:16379" });
});

test("behind Cloud SQL proxies that hide all addresses, nodes advertise their only network address", async () => {
  await server.sql("CREATE DATABASE cloudsqladmin");
  onTestFinished(async () => void (await server.sql("DROP DATABASE cloudsqladmin")));
  await startProxies(socketOf(server));
  await expectOneCache(spawn("a"), spawn("b"));
});

test("if PostgreSQL looks local, peer ports stay on loopback, and other machines fail early", async () => {
  await startProxies(socketOf(server));
  const [first, second] = [spawn("a1", ["--peer-port", ":7400"]), spawn("a2")];
  await expectOneCache(first, second);
  const [ip, ...prefix] = network.launcher("a");
  expect(String(execFileSync(ip!, [...prefix, "ss", "-Hltn", "sport = :7400"]))).toContain("127.0.0.1:7400");
  await second.terminate();
  await Promise.all([
    expectRefusal(spawn("b1", ["--peer-port", ":7400"]), "a1 and b1"),
    expectRefusal(spawn("b2", ["--advertise", network.address("b")]), "a1"),
    expectRefusal(spawn("b3", ["--role", "client"]), "a1"),
  ]);
  expect((await first.http.get("key")).body).toMatchObject({ value: "shared" });
});

test("behind a transaction pooler, a node that advertises loopback fails early, and joins with --advertise", async () => {
  const pooler = await startPgBouncer(server, "transaction");
  onTestFinished(() => pooler.stop());
  await startProxies(socketOf(pooler));
  const first = await spawn("a", ["--advertise", network.address("a")]).serving();
  await expectRefusal(spawn("b"), "b");
  await expectOneCache(first, spawn("b", ["--advertise", network.address("b")]));
});

async function startNats(machine: string, config = ""): Promise<void> {
  const nats = await startNatsServer({
    host: network.address(machine),
    // Also on the machine's loopback, which the test process can't reach.
    args: ["-a", "0.0.0.0"],
    port: proxyPort,
    config,
    jetstream: machine === "nats",
    launcher: network.launcher(machine),
  });
  onTestFinished(() => nats.stop());
  if (machine !== "nats")
    await expect.poll(() => nats.output).toMatch(/JetStream (Not Extended|using domains)/);
}

test("behind proxies, nodes advertise the address that NATS sees", async () => {
  await startNats("nats");
  await startProxies(network.address("nats"), proxyPort);
  await expectOneCache(spawn("a", [], natsUrl), spawn("b", [], natsUrl));
});

test("behind local NATS leaf nodes, a second machine fails early", async () => {
  const hub = network.address("nats");
  await startNats("nats", `jetstream { domain: hub }\nleafnodes { listen: "${hub}:7422" }`);
  for (const machine of machines)
    await startNats(machine, `leafnodes { remotes: [{ url: "nats://${hub}:7422" }] }`);
  await spawn("a", ["--nats-domain", "hub"], natsUrl).serving();
  await expectRefusal(spawn("b", ["--nats-domain", "hub"], natsUrl), "a and b");
});

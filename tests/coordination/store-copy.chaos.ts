/** Staging runs on a copy of production's coordination store, and can reach production's nodes. */
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { programOf } from "../releases/releases.ts";
import { followAdvice } from "../support/chaos/advice.ts";
import { Cluster, eventually, settled } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { PostgresServer, urlOf } from "../support/servers/postgres.ts";
import { SharedProcess } from "../support/shared-process.ts";

const entries = 100;
const refusal = /looks like a copy of a running cluster.*`ringcache detach /;

function scratch(): [string, string] {
  const parent = mkdtempSync(join(tmpdir(), "ringcache-copy-"));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  return [join(parent, "production"), join(parent, "staging")];
}

function stopped<T extends { stop(): Promise<void> }>(server: T): T {
  onTestFinished(() => server.stop());
  return server;
}

function processes(url: string): Cluster {
  const cluster = new Cluster(url);
  onTestFinished(() => cluster.end());
  return cluster;
}

const stores = {
  async folder() {
    const [url, to] = scratch();
    // Nodes delete old files meanwhile.
    const copyOnce = async () => {
      rmSync(to, { recursive: true, force: true });
      cpSync(url, to, { recursive: true });
      return to;
    };
    return { url, copy: () => eventually(copyOnce, () => true, "the folder is copied") };
  },
  async NATS() {
    const [from, to] = scratch();
    const server = stopped(await startNatsServer({ storeDir: from }));
    const copy = async () => {
      await server.terminate();
      cpSync(from, to, { recursive: true });
      await server.restart();
      return stopped(await startNatsServer({ storeDir: to })).url;
    };
    return { url: server.url, copy };
  },
  async PostgreSQL() {
    const server = stopped(await PostgresServer.start());
    const copy = async () => {
      for (const sql of [
        "ALTER DATABASE app ALLOW_CONNECTIONS false",
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'app'",
        "CREATE DATABASE staging TEMPLATE app OWNER app",
        "ALTER DATABASE app ALLOW_CONNECTIONS true",
      ])
        await server.sql(sql, "postgres");
      return urlOf(server.port, "app", "staging");
    };
    return { url: server.url, copy };
  },
};

test.each(["folder", "NATS", "PostgreSQL"] as const)(
  "applications on a copied %s store are refused, and the command that they name gives them their own cache",
  async (name) => {
    const { url, copy } = await stores[name]();
    const cluster = processes(url);
    const production = await Promise.all(
      [1, 2, 3, 4].map(() => cluster.add(new SharedProcess({ coordination: url })).ready()),
    );
    await production[0]!.fill(entries);
    const coordination = await copy();
    for (const app of production)
      await expect.poll(() => app.run("return cache.status()")).toMatchObject({ coordination: "connected" });
    const staging = ["member", "client"].map((role) =>
      cluster.add(new SharedProcess({ coordination, role })),
    );
    const write = (app: SharedProcess) =>
      app.run<string>("return cache.set('key:0', 'staging').then(() => 'written', (e) => e.message)");
    await Promise.all(staging.map((app) => expect.poll(() => write(app)).toMatch(refusal)));
    await expect(staging[1]!.run("return cache.get('key:1')")).rejects.toThrow(refusal);
    // The node's thread sends the warning after the refusal.
    const warnings = () => staging[0]!.run<string>("return seen.warnings.join()");
    await expect.poll(warnings).toMatch(refusal);
    const message = await warnings();

    const [mistaken, meant] = await Promise.all([
      followAdvice(message, url),
      followAdvice(message, coordination),
    ]);
    expect(mistaken).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("members are running on this store"),
    });
    expect(meant).toMatchObject({ code: 0, stderr: "" });
    for (const app of staging) await expect.poll(() => write(app)).toBe("written");
    expect(await staging[1]!.count(entries)).toBe(1);
    for (const app of production) {
      expect(await app.run("return cache.get('key:0')")).toBe(0);
      expect(await app.count(entries)).toBe(entries);
    }
  },
);

test("a database restored from pg_dump starts a cache of its own", async () => {
  const server = stopped(await PostgresServer.start());
  const cluster = processes(server.url);
  const production = await cluster.add(new SharedProcess({ coordination: server.url })).ready();
  await production.fill(entries);
  const coordination = urlOf(server.port, "app", "staging");
  await server.sql("CREATE DATABASE staging OWNER app");
  await server.run("pg_dump", "--format=custom", "--file=dump", server.url);
  await server.run("pg_restore", `--dbname=${coordination}`, "dump");
  const staging = await cluster.add(new SharedProcess({ coordination })).ready();
  expect(await staging.count(entries)).toBe(0);
  await staging.run("await cache.set('key:0', 'staging')");
  expect(await production.run("return cache.get('key:0')")).toBe(0);
});

// A client has no use for members that are too old, and waits for others.
test.for([
  { release: "0.4.0", commit: "d10a94fb", ids: ["node-1", "node-2"] },
  { release: "0.9.0", commit: "d621e8ac", ids: ["node-1", "node-2"] },
  { release: "0.10.0", commit: "bc2cc135", ids: ["node-1", "node-2", "client"] },
])("servers on a copy of the store of a $release cluster refuse to start", async ({ commit, ids }) => {
  const { url, copy } = await stores.folder();
  const cluster = processes(url);
  await settled([await cluster.spawn("node-1", { script: programOf(commit) }).serving()]);
  const nats = await copy();
  const start = (id: string) =>
    cluster.spawn(id, { nats, args: id === "client" ? ["--role", "client"] : [] });
  for (const staging of ids.map(start)) {
    expect(await staging.exited).toEqual({ code: 1, signal: null });
    expect(staging.stderr).toMatch(refusal);
  }
});

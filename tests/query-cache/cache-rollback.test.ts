/** The cache goes back to before an invalidation, while its cursor still says that the change has been handled. */
import { cpSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type QueryCache, queryCache } from "../../src/adapters/postgres.ts";
import { type Cache, createCache } from "../../src/index.ts";
import { ask } from "../support/command.ts";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { PostgresServer } from "../support/servers/postgres.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-rollback-"));
const coordination = join(folder, "store");
/** Without replicas, one node's partitions can go back while the other's don't. */
const cluster = new Cluster(coordination, ["--backups", "0", "--partitions", "4"]);
const nodes = new Map<string, NodeProcess>();
const keys = Array.from({ length: 100 }, (_, i) => `price:${i}`);
let server: PostgresServer;
let database: Client;
let cache: Cache;
let queries: QueryCache;

beforeAll(async () => {
  server = await PostgresServer.start();
  database = new Client(server.url);
  await database.connect();
  await server.sql("CREATE TABLE products AS SELECT 7 AS id, 0 AS price; ALTER TABLE products OWNER TO app");
  for (const id of ["a", "b"]) await start(id);
  cache = await createCache({ coordination, role: "client" });
  queries = queryCache(cache, { url: server.url, tables: { products: ["id"] }, maxLag: "1h" });
  await queries.install();
});
afterAll(async () => {
  await Promise.all([cache.close(), database.end()]);
  await Promise.all([cluster.end(), server.stop()]);
  rmSync(folder, { recursive: true });
});

async function start(id: string): Promise<void> {
  nodes.set(id, await cluster.start(id, { args: ["--data", join(folder, id)] }));
  await settled([...nodes.values()]);
}

async function setPrice(price: number): Promise<void> {
  await database.query("UPDATE products SET price = $1", [price]);
  await queries.sync();
}

/** Reads every key twice, and expects hits the second time. */
async function expectCachedPrice(price: number): Promise<void> {
  const options = { ttl: "1h", reads: { products: { id: 7 } } } as const;
  const query = async () => (await database.query("SELECT price FROM products WHERE id = 7")).rows[0].price;
  await queries.sync();
  for (const factory of [query, () => "miss"])
    for (const key of keys) expect(await queries.getOrSet(key, factory, options)).toBe(price);
}

test("a restored backup brings back no result that was invalidated since", async () => {
  const args = [join(folder, "cache.bak"), "--coordination", coordination];
  await setPrice(1);
  await expectCachedPrice(1);
  expect(await ask(["backup", ...args])).toMatchObject({ code: 0 });
  await setPrice(2);
  expect(await ask(["restore", ...args])).toMatchObject({ code: 0 });
  await expectCachedPrice(2);
});

// One of the nodes has the cursor.
test.each(["a", "b"])("node %s serves no result whose invalidation its disk has lost", async (id) => {
  const [node, dir, snapshot] = [nodes.get(id)!, join(folder, id), join(folder, "snapshot")];
  await setPrice(3);
  await expectCachedPrice(3);
  node.signal("SIGSTOP");
  cpSync(dir, snapshot, { recursive: true });
  node.signal("SIGCONT");
  await setPrice(4);
  await node.kill();
  rmSync(dir, { recursive: true });
  renameSync(snapshot, dir);
  await start(id);
  await expectCachedPrice(4);
});

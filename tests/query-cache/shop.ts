/** A database of its own for each test, owned by a role that is no superuser, and query caches that follow it. */
import { Client } from "pg";
import { afterAll, expect, onTestFinished, vi } from "vitest";
import {
  type QueryCache,
  type QueryCacheOptions,
  queryCache,
  type Reads,
} from "../../src/adapters/postgres.ts";
import { createTestCache } from "../../src/testing.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { PostgresServer, type PostgresServerOptions, password, urlOf } from "../support/servers/postgres.ts";

export const tables = { products: ["id", "category_id"], categories: [] };
export const log = "ringcache.ringcache_changes";
const schema = `
  CREATE TABLE categories (id int PRIMARY KEY, name text);
  CREATE TABLE products (id int PRIMARY KEY, category_id int REFERENCES categories ON DELETE CASCADE ON UPDATE CASCADE, price int);
  INSERT INTO categories VALUES (1, 'tea'), (2, 'coffee');
  INSERT INTO products VALUES (7, 1, 10), (8, 2, 20);`;

let databases = 0;
let processes = 0;

/** Makes a URL unique, because query caches with equal options share their state. */
export function ofNewProcess(url: string): string {
  return `${url}${url.includes("?") ? "&" : "?"}application_name=process${++processes}`;
}

export type Shop = Awaited<ReturnType<typeof openShop>>;

/** Starts a server for the test file. It has a second role, `other`. */
export function useServer(options?: PostgresServerOptions) {
  let server: PostgresServer;
  beforeAllWith([options?.program ?? "postgres"], async () => {
    server = await PostgresServer.start(options);
    await server.sql(`CREATE ROLE other LOGIN PASSWORD '${password}'`);
  });
  afterAll(() => server?.stop());
  const empty = async () => {
    const name = `shop${++databases}`;
    await server.sql(`CREATE DATABASE ${name} OWNER app`);
    return await openShop(server, name);
  };
  const installed = async () => {
    const shop = await empty();
    await shop.queries.install();
    return shop;
  };
  return { empty, installed };
}

export async function openShop(server: PostgresServer, name = "app") {
  const cache = await createTestCache();
  const warnings: string[] = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text) => void warnings.push(String(text)));
  onTestFinished(async () => {
    await cache.close();
    spy.mockRestore();
  });
  const urlFor = (user = "app") => urlOf(server.port, user, name);
  const connect = async (user?: string) => {
    const client = new Client(urlFor(user));
    client.on("error", () => {});
    await client.connect();
    onTestFinished(() => client.end());
    return client;
  };
  const client = await connect();
  const sql = async (text: string) => (await client.query(text)).rows;
  const admin = (text: string) => server.sql(text, name);
  /** Stands for one process. By default it catches up only on its first read and in `sync()`. */
  const open = (options: Partial<QueryCacheOptions> = {}): QueryCache =>
    queryCache(cache, { url: ofNewProcess(urlFor()), tables, maxLag: "1h", ...options });
  await sql(schema);
  return { server, name, cache, warnings, urlFor, connect, sql, admin, open, queries: open() };
}

/** A server of its own, with a standby that never cancels a query. */
export async function withStandby(program = "postgres") {
  const server = await PostgresServer.start({ program, settings: ["max_standby_streaming_delay = -1"] });
  onTestFinished(() => server.stop());
  const standby = await server.startStandby();
  onTestFinished(() => standby.stop());
  const shop = await openShop(server);
  /** Waits until the standby has replayed everything. */
  const replicated = async () => {
    const [{ lsn }] = await shop.sql("SELECT pg_current_wal_lsn() AS lsn");
    await expect
      .poll(() => standby.sql(`SELECT WHERE pg_last_wal_replay_lsn() >= '${lsn}'`), { timeout: 20_000 })
      .toHaveLength(1);
  };
  await replicated();
  /** Starts a report that holds its table lock, but no snapshot, until the test ends. */
  const startReport = async () => {
    await replicated();
    const client = new Client(standby.url).on("error", () => {});
    await client.connect();
    onTestFinished(() => client.end());
    await client.query("BEGIN; TABLE products");
  };
  return { shop, standby, replicated, startReport };
}

/** The tables with triggers that aren't turned off. */
export async function watched({ sql }: Shop): Promise<string[]> {
  const rows = await sql(
    "SELECT DISTINCT tgrelid::regclass::text AS name FROM pg_trigger WHERE tgname ~ '^ringcache' AND tgqual IS NULL ORDER BY 1",
  );
  return rows.map(({ name }) => name);
}

export async function ledgerOf({ sql }: Shop) {
  return (await sql(`SELECT head FROM ${log} WHERE xid = '1'`)).map(({ head }) => head);
}

/** Makes the ledger's rows and bans older. Only a process that starts afterwards takes the bans' new times. */
export async function ageLedger({ sql }: Shop, ms: number): Promise<void> {
  const older = (key: string, value: number) => (key === "at_ms" ? value - ms : value);
  for (const { head } of await sql(`DELETE FROM ${log} WHERE xid = '1' RETURNING head`))
    await sql(`INSERT INTO ${log} (xid, head) VALUES ('1', $$${JSON.stringify(head, older)}$$)`);
}

export const seven = { products: { id: 7 } };

/** Reads the result that belongs to `reads`, and returns whether its factory ran. */
export async function loads(queries: QueryCache, reads: Reads = seven): Promise<boolean> {
  let hasRun = false;
  const key = JSON.stringify(reads, (_, value) => (typeof value === "bigint" ? `${value}n` : value));
  await queries.getOrSet(key.slice(-2_000), () => (hasRun = true), { ttl: "1h", reads });
  return hasRun;
}

export async function expectCached(queries: QueryCache, reads?: Reads): Promise<void> {
  await loads(queries, reads);
  expect(await loads(queries, reads), queries.status().warnings.join()).toBe(false);
}

export async function expectBypassed(
  queries: QueryCache,
  why: string | RegExp,
  reads?: Reads,
): Promise<void> {
  expect([await loads(queries, reads), await loads(queries, reads)]).toEqual([true, true]);
  expect(queries.status().warnings.join()).toMatch(why);
}

/** Caches a result for each of `all`, makes the change, and returns those that were invalidated. */
export async function invalidatedBy(
  queries: QueryCache,
  change: () => Promise<unknown>,
  all: readonly Reads[] = [seven],
): Promise<Reads[]> {
  await queries.sync();
  for (const reads of all) await expectCached(queries, reads);
  await change();
  await queries.sync();
  const loaded = await Promise.all(all.map((reads) => loads(queries, reads)));
  return all.filter((_, i) => loaded[i]);
}

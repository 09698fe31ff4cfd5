/** A PostgreSQL server for a file's tests, and a cache for each test. */
import { Pool, type PoolConfig } from "pg";
import { afterAll, beforeEach, expect, onTestFinished, vi } from "vitest";
import {
  backedCache,
  type PostgresTableOptions,
  postgresTable,
  type TablePool,
} from "../../../src/adapters/store.ts";
import { type Cache, createCache, Embedded } from "../../../src/index.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";

export type Row = Record<string, unknown>;

export let server: PostgresServer;
export let pool: Pool;
export let cache: Cache;
let tables = 0;

export function useTables(program = "postgres"): void {
  beforeAllWith([program], async () => {
    server = await PostgresServer.start({ program });
    pool = new Pool({ connectionString: server.url }).on("error", () => {});
    await pool.query(`CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE pair AS (a int, b text);
      CREATE DOMAIN code AS varchar(3); CREATE DOMAIN document AS jsonb`);
  });
  afterAll(async () => {
    await pool?.end();
    await server?.stop();
  });
  beforeEach(async () => {
    cache = await createCache({ coordination: new Embedded() });
    onTestFinished(() => cache.close());
  });
}

export const rowsOf = async (sql: string): Promise<Row[]> => (await pool.query(sql)).rows;
export const all = (table: string) => rowsOf(`SELECT * FROM ${table} ORDER BY 1`);
export const failure = (code: string, part = "") => ({ code, message: expect.stringContaining(part) });

/** The text of each column of the first row. */
export async function textsOf(table: string): Promise<Row> {
  const types = { getTypeParser: () => String };
  return (await pool.query({ text: `SELECT * FROM ${table} ORDER BY 1`, types })).rows[0];
}

export async function create(columns: string, ...rows: string[]): Promise<string> {
  const table = `t${++tables}`;
  await pool.query(`CREATE TABLE ${table} (${columns})`);
  for (const row of rows) await pool.query(`INSERT INTO ${table} VALUES (${row})`);
  return table;
}

export function poolOf(config: PoolConfig): Pool {
  const own = new Pool("host" in config ? config : { connectionString: server.url, ...config });
  onTestFinished(async () => void (own.ending || (await own.end())));
  return own;
}

/** It saves only on `flush`. */
export function open<V = Row>(table: string, options: PostgresTableOptions = {}, from: TablePool = pool) {
  const name = `${table}/${options.column}`;
  const backed = backedCache(cache, name, postgresTable<V>(from, table, { delay: "1h", ...options }));
  onTestFinished(() => backed.clear({ discard: true }).catch(() => {}));
  return backed;
}

export function setTimeZone(zone: string): void {
  vi.stubEnv("TZ", zone);
  onTestFinished(() => void vi.unstubAllEnvs());
}

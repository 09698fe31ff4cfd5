/** The database of a history. Every change goes through it, one at a time, and it records the state that follows. */
import { Client } from "pg";
import { onTestFinished } from "vitest";
import { PostgresServer } from "../../support/servers/postgres.ts";
import type { State } from "./judge.ts";
import { cachedQueries, nowMs } from "./queries.mjs";

/** Each write gives its rows a new version, so that an old result can't pass for a new one. */
const schema = `
  CREATE SEQUENCE versions;
  CREATE TABLE categories (id int PRIMARY KEY, version bigint DEFAULT nextval('versions'));
  CREATE TABLE products (
    id int PRIMARY KEY,
    category_id int REFERENCES categories ON DELETE CASCADE,
    version bigint DEFAULT nextval('versions'))`;

const allResults = `SELECT ${cachedQueries.map(({ key, sql }) => `(${sql}) AS "${key}"`).join(", ")}`;

export class Database {
  readonly states: State[] = [];
  /** If set, commits go through it to an application's attached driver. */
  writeAttached: ((sql: string) => Promise<unknown>) | undefined;
  #server: PostgresServer;
  #session: Client | undefined;

  static async start(): Promise<Database> {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const database = new Database(server);
    await database.commit("schema", schema);
    return database;
  }

  private constructor(server: PostgresServer) {
    this.#server = server;
  }

  get server(): PostgresServer {
    return this.#server;
  }

  /** A session of the application's role, which ends with the server at the latest. */
  async connect(): Promise<Client> {
    const session = new Client(this.#server.url).on("error", () => {});
    await session.connect();
    return session;
  }

  /** For statements that change no query's result. */
  async query<Row>(sql: string): Promise<Row[]> {
    this.#session ??= await this.connect();
    return (await this.#session.query(sql)).rows as Row[];
  }

  commit(cause: string, sql: string): Promise<void> {
    return this.record(cause, () => this.writeAttached?.(sql) ?? this.query(sql), !!this.writeAttached);
  }

  async record(cause: string, change: () => Promise<unknown>, isAttached = false): Promise<void> {
    const startMs = nowMs();
    await change();
    const endMs = nowMs();
    const [results] = await this.query<State["results"]>(allResults);
    this.states.push({ cause, isAttached, startMs, endMs, results: results! });
  }

  /** Deletes the rows of the change log that were visible at the previous call. */
  async prune(): Promise<void> {
    await this.query("SELECT ringcache.ringcache_prune('0', 100000)");
  }

  async restart(): Promise<void> {
    this.#session = undefined;
    await this.#server.restart();
  }

  /** Starts a standby that receives no later commit. */
  async startLaggingStandby(): Promise<PostgresServer> {
    this.#session = undefined;
    const standby = await this.#server.startStandby();
    onTestFinished(() => standby.stop());
    await standby.stopReplication();
    return standby;
  }

  /** The standby takes over the primary's address. Losing commits is a change like any other. */
  failOverTo(standby: PostgresServer): Promise<void> {
    return this.record("promotion", async () => {
      await this.#server.kill();
      await standby.restart(this.#server.port);
      await standby.promote();
      this.#server = standby;
      this.#session = undefined;
    });
  }
}

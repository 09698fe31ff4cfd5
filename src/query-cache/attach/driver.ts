/** The parts of `pg` that are used here, and a check that a given module has them. */
import type { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import { described } from "../../config/options.ts";
import { ownClients } from "../../coordination/postgres/client.ts";
import type { Parameter } from "../analysis/operands.ts";
import { type PrepareValue, prepareValueOf, type QueryClass } from "../analysis/prepare-value.ts";
import { invalid } from "../tables.ts";

/** Sends the messages of PostgreSQL's protocol, and emits each one that it receives. */
export interface PgConnection extends EventEmitter {
  readonly stream: {
    readonly destroyed: boolean;
    readonly writable: boolean;
    readonly localPort?: number;
    destroy(): void;
    cork?(): void;
    uncork?(): void;
  };
  /** The texts of named statements. */
  readonly parsedStatements: Readonly<Record<string, string | undefined>>;
  query(text: string): void;
  parse(statement: { name?: string; text: string }): void;
  close(target: { type: "S" | "P"; name: string }): void;
  bind(portal: {
    portal?: string;
    statement?: string;
    values?: readonly Parameter[];
    valueMapper?: PrepareValue | undefined;
  }): void;
  describe(portal: { type: "P" }): void;
  execute(portal: { portal?: string }): void;
  sync(): void;
}

/** A `Query`, cursor or stream. Its client calls `submit` once the previous one has ended. */
export interface PgQuery {
  readonly text?: unknown;
  readonly cursor?: { readonly text?: unknown };
  readonly name?: string;
  readonly types?: unknown;
  readonly rows?: number;
  readonly binary?: boolean;
  readonly callback?: unknown;
  values?: unknown;
  listenerCount(event: string): number;
  submit(connection: PgConnection): Error | null | undefined;
}

export interface PgClient {
  readonly connection: PgConnection;
  readonly connectionParameters: { readonly query_timeout?: unknown };
  readonly host: string;
  readonly port: number;
  readonly database: string | undefined;
  readonly processID: number | null;
  readonly hasExecuted?: boolean;
  /** While this is false, the client submits no query. */
  readyForQuery?: boolean;
  /** In pipeline mode, queries are submitted at once, and wait for their replies in `_sentQueryQueue`. */
  readonly pipeline?: boolean;
  readonly _sentQueryQueue?: readonly PgQuery[];
  readonly _queryQueue?: readonly PgQuery[];
  readonly queryQueue: readonly PgQuery[];
  query(...args: unknown[]): unknown;
  end(...args: unknown[]): unknown;
  emit(event: string, ...args: unknown[]): boolean;
  /** Called whenever a query has been queued or has ended. */
  _pulseQueryQueue(): void;
  _connect(...args: unknown[]): void;
  _attachListeners(connection: PgConnection): void;
}

export interface Driver {
  readonly Client: { new (config: object): PgClient; readonly prototype: PgClient };
  readonly Pool: { readonly prototype: { connect(...args: unknown[]): unknown } };
  readonly Query: QueryClass;
  /** Returns the function that `pg` would use now, because applications may replace it. */
  prepareValue(): PrepareValue;
}

const minorVersionMin = 11;

/** The queries that haven't been submitted yet. */
export function queueOf(client: PgClient): readonly PgQuery[] {
  return client._queryQueue ?? client.queryQueue;
}

/** Whether a query gets its whole result at once and as text, unlike a cursor or stream. */
export function isPlain({ driver, query }: { driver: Driver; query: PgQuery }): boolean {
  return query.constructor === driver.Query && !query.rows && !query.binary && !Array.isArray(query.types);
}

/** The text of a named statement that the connection has prepared. */
export function preparedTextOf({ client, query }: { client: PgClient; query: PgQuery }): string | undefined {
  return query.name ? client.connection.parsedStatements[query.name] : undefined;
}

export function hasLoggedIn(client: PgClient): boolean {
  return client.processID !== null;
}

/** Whether queries after the current one have already been sent. */
export function hasPipelinedQueries(client: PgClient): boolean {
  return client.pipeline === true && client._sentQueryQueue?.length !== 0;
}

/** The monotonic time of the earliest `query_timeout` among the queries that a client has queued before it had hooks. */
export const earlyDeadlines: WeakMap<PgClient, number> = new WeakMap();

/** The clients in {@link whileHeld}. */
export const heldClients: WeakSet<PgClient> = new WeakSet();

/** Holds back the queries of an idle client until `work` has ended. */
export async function whileHeld(client: PgClient, work: () => Promise<unknown>): Promise<void> {
  client.readyForQuery = false;
  heldClients.add(client);
  await work();
  heldClients.delete(client);
  client.readyForQuery = true;
  if (queueOf(client).length > 0) client._pulseQueryQueue();
}

/** Accepts the result of `require`, of a default import or of `import *`. Throws OPTION_INVALID. */
export function driverOf(given: unknown): Driver {
  const { Client, Pool, Query } = Object(Object(given).default ?? given);
  if ([Client, Pool, Query].some((value) => typeof value !== "function"))
    invalid(
      `attach needs the module pg, as in import pg from "pg", not ${typeof given === "string" ? "a string" : described(given)}`,
    );
  const version = versionOf(Client);
  const [major, minor] = version?.split(".").map(Number) ?? [8, minorVersionMin];
  const driver = { Client, Pool, Query, prepareValue: prepareValueOf(Query) };
  if (major === 8 && minor! >= minorVersionMin && hasPrivateApi(driver)) return driver;
  invalid(
    `attach needs pg 8.${minorVersionMin} or a later 8.x without pg-native, and doesn't work with this one (${version ?? "unknown version"}): use getOrSet instead`,
  );
}

/** Finds the version of `pg`, which isn't exported, in the module cache. Undefined in a bundle or under a test runner. */
function versionOf(Client: unknown): string | undefined {
  try {
    const loaded = Object.values(createRequire(process.execPath).cache).find(
      (each) => each?.exports === Client,
    );
    return loaded?.require("../package.json").version;
  } catch {
    return undefined;
  }
}

/** Tests the private API of `pg` by replaying a result on a client without a socket, as a hit does. */
function hasPrivateApi({ Client, prepareValue }: Driver): boolean {
  try {
    const client = new Client({
      stream: { writable: false },
      // The environment's TLS settings could contradict each other without the application's.
      ssl: false,
      sslnegotiation: "postgres",
      types: { getTypeParser: () => String },
    });
    const { connection } = client;
    const seen: { rows?: { n: string }[] } = {};
    ownClients.add(client);
    client._attachListeners(connection);
    client.query("SELECT 1 AS n", (_: unknown, result: object) => Object.assign(seen, result));
    if (queueOf(client).length !== 1 || !client._pulseQueryQueue || !connection.parsedStatements)
      return false;
    connection.emit("readyForQuery", { status: "I" });
    connection.emit("rowDescription", { fields: [{ name: "n" }] });
    connection.emit("dataRow", { fields: ["1"] });
    connection.emit("readyForQuery", { status: "I" });
    const isIdle = client.hasExecuted === true && client.readyForQuery === true;
    return isIdle && seen.rows?.[0]?.n === "1" && typeof prepareValue() === "function";
  } catch {
    return false;
  }
}

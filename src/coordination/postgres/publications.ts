/**
 * Keeps the table out of logical replication. A subscriber stops at the first change of a table that it lacks, and any
 * consumer would receive the peer secret. `FOR ALL TABLES` spares only unlogged tables. A new table is created that way
 * where necessary; this converts one that an earlier release created, or that predates the server's configuration.
 *
 * It can do the same for a standby, where replaying the removal of old heartbeats would cancel long queries.
 */
import { isTransientStoreError, messageOf } from "../../base/errors.ts";
import type { Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { PostgresClient } from "./client.ts";
import type { PostgresConnection } from "./connection.ts";
import { refused, sqlStateOf } from "./errors.ts";
import { createTable, mayBeDecoded, setUnlogged, tableIn, tableName } from "./schema.ts";

const checkEveryMs = 30_000;
/** A starting application may block the event loop for longer than one request may take. */
const attemptsMax = 5;

/** Some services hide this view. */
const standbysSql = "SELECT FROM pg_stat_replication WHERE application_name <> 'pg_basebackup'";
const maySeeStandbysSql = "SELECT WHERE has_table_privilege('pg_stat_replication', 'SELECT')";

/** Returns a row if the table should be unlogged, but isn't. `removals` is for publications that name it. */
const inspect = (hasStandby: boolean): string => `
  SELECT pg_has_role(relowner, 'USAGE') AS owned,
    (SELECT string_agg(pubname, ', ') FROM pg_publication_tables
      WHERE schemaname = nspname AND tablename = relname) AS publications,
    (SELECT string_agg(format('ALTER PUBLICATION %I DROP TABLE %I.%I; ', pubname, nspname, relname), '')
      FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE prrelid = c.oid) AS removals
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE nspname = $1 AND relname = '${tableName}' AND relpersistence = 'p' AND (${hasStandby} OR ${mayBeDecoded})`;

/** Never queues for the lock: behind a `pg_dump`, that would block all heartbeats, and abort a parallel dump. */
function convert(schema: string): string {
  return `DO $$ BEGIN FOR attempt IN 1..20 LOOP BEGIN
    LOCK ${tableIn(schema)} NOWAIT; ${setUnlogged(schema)} RETURN;
  EXCEPTION WHEN lock_not_available THEN PERFORM pg_sleep(0.01); END; END LOOP; END $$`;
}

export class PublicationGuard {
  /** Empty unless the table is published, and this node could not change that. */
  warning = "";
  readonly #connection: PostgresConnection;
  readonly #log: Log;
  readonly #sparesStandbys: boolean;
  #timer: Timer | undefined;

  constructor(connection: PostgresConnection, log: Log, sparesStandbys: boolean) {
    this.#sparesStandbys = sparesStandbys;
    this.#connection = connection;
    this.#log = log;
  }

  /**
   * Throws COORDINATION_REFUSED if this node would be the first to write to a published table. One that is in use only
   * causes a warning: its subscribers either have the table or have stopped already.
   */
  async start(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#connection.run(({ client }) => this.#requireHarmless(client));
        break;
      } catch (error) {
        if (!isTransientStoreError(error) || attempt === attemptsMax) throw error;
      }
    }
    // A change of wal_level needs a restart, so it is noticed on reconnecting.
    this.#connection.onStatus(() => this.#checkAfter(0));
    this.#checkAfter(checkEveryMs);
  }

  async #requireHarmless(client: PostgresClient): Promise<void> {
    await this.#check(client);
    if (this.warning === "") return;
    const rows = await client.query(`SELECT FROM ${tableIn(this.#connection.target.schema)} LIMIT 1`);
    if (rows.length === 0) throw refused(this.warning);
  }

  #checkAfter(delayMs: number): void {
    const connection = this.#connection;
    this.#timer?.cancel();
    if (connection.status !== "connected") return;
    this.#timer = connection.runtime.after(delayMs, () => {
      connection.run(({ client }) => this.#check(client)).catch(() => {});
      this.#checkAfter(checkEveryMs);
    });
  }

  async #check(client: PostgresClient): Promise<void> {
    const { schema, location } = this.#connection.target;
    const hasRows = async (sql: string): Promise<boolean> => (await client.query(sql)).length > 0;
    const hasStandby =
      this.#sparesStandbys && (await hasRows(maySeeStandbysSql)) && (await hasRows(standbysSql));
    const [before] = await client.query(inspect(hasStandby), [schema]);
    let [after, obstacle] = [before, before?.removals ? "a publication names it" : "its role doesn't own it"];
    if (before?.owned === "t" && before.removals === null) {
      obstacle = "another connection holds a lock on it";
      await client.query(convert(schema)).catch((error: unknown) => {
        if (sqlStateOf(error) === "") throw error;
        obstacle = messageOf(error);
      });
      [after] = await client.query(inspect(hasStandby), [schema]);
    }
    const subject = `The table ${schema}.${tableName} at ${location}`;
    const warning = after?.publications
      ? `${subject} is in the publication ${after.publications}, which stalls subscribers that lack the table. ` +
        `ringcache can't take it out (${obstacle}). Have an administrator run: ${after.removals ?? ""}${setUnlogged(schema)}`
      : "";
    if (warning !== "" && warning !== this.warning)
      this.#log.warn({ event: "store-published", location }, warning);
    this.warning = warning;
    if (!before?.publications || after !== undefined) return;
    this.#log.warn(
      { event: "store-published", location },
      `${subject} was in the publication ${before.publications}, and is now unlogged to keep it out. If its earlier ` +
        `changes have stalled a subscriber, run there: CREATE SCHEMA IF NOT EXISTS "${schema}"; ${createTable(schema)}`,
    );
  }
}

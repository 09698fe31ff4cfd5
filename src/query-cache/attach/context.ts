/** A session's *context*: all session state on which a pure statement's result depends. */
import { originSql } from "../objects.ts";
import { textArray } from "../sql.ts";
import type { AttachedState } from "./attached-follower.ts";
import { digestOf } from "./digest.ts";
import type { PgClient } from "./driver.ts";

interface ContextReply {
  /** See {@link originSql}. */
  readonly origin: string;
  readonly database: string;
  readonly role: string;
  readonly schemas: readonly string[];
  /** A setting or the role differs from what a pooler gives each of this client's transactions. */
  readonly is_altered: boolean;
  readonly refusal: string | null;
}

export interface Context extends Pick<ContextReply, "origin" | "database" | "schemas"> {
  /** A digest of the context and the definitions' version. Sessions with the same ID share results. */
  readonly id: string;
  /** Why the session can't use the cache. */
  readonly refusal: string | undefined;
  readonly isPooled: boolean;
  /** See {@link leadsToBackend}. */
  readonly isDirect: boolean;
  /** An expression whose value is `expected` as long as this context applies. Behind a pooler, it costs as much as a probe. */
  readonly check: { readonly sql: string; readonly expected: string };
  /** The connection must send something this often while it gets hits, or it may be closed as idle. */
  readonly keepAliveMs: number;
}

/**
 * Pgpool-II takes a volatile function such as `pg_is_in_recovery` for a write, and may then stop balancing the session. PostgreSQL 13
 * lacks this setting, so its standby counts as another server.
 */
export const isStandbySql = "coalesce(pg_catalog.current_setting('in_hot_standby', true) = 'on', false)";

/** Settings without an influence on results, which would only keep sessions from sharing them. */
const ignoredSettings = "^(application_name$|client_min_messages$|transaction_|log_)|_timeout$";
/** The settings that PgBouncer restores for a client on every backend that it assigns. */
const trackedSettings = "'TimeZone', 'DateStyle', 'client_encoding', 'standard_conforming_strings'";

/** Proxies and poolers have idle timeouts too, which a session can't read. */
const keepAliveMsMax = { direct: 10_000, pooled: 2_000 };

/** Gives a backend results of its own, unless it has started after `time`. See `Definitions.referenceSystemsChangedAt`. */
const ownResultsSql = (time: number | undefined): string =>
  time === undefined
    ? ""
    : `'backend', (SELECT CASE WHEN date_part('epoch', backend_start) > ${time} THEN 0 ELSE pid END
      FROM pg_catalog.pg_stat_get_activity(pg_backend_pid())),`;

/** `pg_settings` omits an extension's settings until the session has loaded its library, so those are read by name. */
const contextSql = ({
  definitions,
  extensionSettings,
}: AttachedState): string => `(WITH shown AS MATERIALIZED (
    SELECT name, setting, boot_val, reset_val, source FROM pg_catalog.pg_settings)
  SELECT pg_catalog.json_build_object(
    'origin', ${originSql}, 'database', current_database(), 'role', current_user, ${ownResultsSql(definitions.referenceSystemsChangedAt)}
    'schemas', ARRAY(SELECT s FROM pg_catalog.unnest(current_schemas(true)) s WHERE s !~ '^pg_temp_'),
    'settings', pg_catalog.json_object_agg(name, setting ORDER BY name) FILTER (WHERE setting IS DISTINCT FROM boot_val),
    'is_altered', current_user <> session_user OR bool_or(setting <> reset_val AND source = 'session' AND name NOT IN (${trackedSettings})),
    'refusal', CASE WHEN ${isStandbySql} THEN 'the connection leads to a standby'
      WHEN current_setting('client_encoding') <> 'UTF8' THEN 'client_encoding is not UTF8'
      WHEN current_setting('standard_conforming_strings') <> 'on' THEN 'standard_conforming_strings is off'
      WHEN EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid = 'pg_catalog.pg_namespace'::regclass AND refobjid = pg_my_temp_schema())
        THEN 'the connection has temporary tables'
      WHEN EXISTS (SELECT FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())
        THEN 'the connection holds an advisory lock' END)
  FROM (TABLE shown UNION ALL SELECT name, current_setting(name, true), NULL, NULL, '' FROM pg_catalog.unnest(${textArray(extensionSettings)}) name
    WHERE split_part(name, '.', 1) NOT IN (SELECT split_part(name, '.', 1) FROM shown WHERE name LIKE '%.%')) settings
  WHERE source NOT IN ('default', 'override') AND name !~ '${ignoredSettings}')`;

/** Checks a direct connection's context. Apart from its own statements, only a reload or access to a schema changes it. */
const directCheckSql = "pg_catalog.concat(pg_catalog.pg_conf_load_time(), pg_catalog.current_schemas(true))";

/** Two columns for {@link leadsToBackend}. */
export const backendSql = "pg_catalog.pg_backend_pid(), pg_catalog.inet_client_port()";

/** Whether the server sees the client's own TCP port, so that no proxy can send a statement elsewhere. */
export function leadsToBackend({ processID, connection }: PgClient, [pid, port]: readonly string[]): boolean {
  return pid === String(processID) && port === String(connection.stream.localPort);
}

export function probeSql(state: AttachedState): string {
  return `SELECT ${contextSql(state)}, ${directCheckSql},
    date_part('epoch', current_setting('idle_session_timeout', true)::interval) * 1000, ${backendSql}`;
}

/** Parses the result of {@link probeSql}. A pooler is detected by announcing a process ID that isn't the backend's. */
export function contextOf(row: readonly string[], client: PgClient, state: AttachedState): Context {
  const [json, checked, idleTimeoutMs, ...backend] = row as [string, string, string | null, ...string[]];
  const { is_altered, refusal, ...identity } = JSON.parse(json) as ContextReply;
  const isPooled = backend[0] !== String(client.processID);
  return {
    ...identity,
    id: digestOf(state.definitions.version + JSON.stringify(identity)),
    refusal:
      refusal ??
      (isPooled && is_altered
        ? "the connection has changed its role or settings behind a pooler"
        : undefined),
    isPooled,
    isDirect: leadsToBackend(client, backend),
    check: isPooled ? { sql: contextSql(state), expected: json } : { sql: directCheckSql, expected: checked },
    keepAliveMs: Math.min(
      keepAliveMsMax[isPooled ? "pooled" : "direct"],
      Number(idleTimeoutMs) / 2 || Infinity,
    ),
  };
}

/** A session's *context*: all session state on which a pure statement's result depends. */
import { serverStart } from "../objects.ts";
import { digestOf } from "./digest.ts";

interface ContextReply {
  /** The server's start time and the database's OID, as in `Objects.origin`. */
  readonly origin: string;
  readonly database: string;
  readonly role: string;
  readonly schemas: readonly string[];
  /** A setting or the role differs from what a pooler gives each of this client's transactions. */
  readonly is_altered: boolean;
  readonly refusal: string | null;
}

export interface Context extends Pick<ContextReply, "origin" | "database" | "schemas"> {
  /** A digest of the context. Sessions with the same ID share results. */
  readonly id: string;
  /** Why the session can't use the cache. */
  readonly refusal: string | undefined;
  /** An expression whose value is `expected` as long as this context applies. */
  readonly check: { readonly sql: string; readonly expected: string };
}

/** Settings without an influence on results, which would only keep sessions from sharing them. */
const ignoredSettings = "^(application_name$|client_min_messages$|transaction_|log_)|_timeout$";
/** The settings that PgBouncer restores for a client on every backend that it assigns. */
const trackedSettings = "'TimeZone', 'DateStyle', 'client_encoding', 'standard_conforming_strings'";

const contextSql = `(SELECT pg_catalog.json_build_object(
    'origin', (SELECT pg_catalog.concat(${serverStart}, '/', oid, '/')
      FROM pg_catalog.pg_database WHERE datname = current_database()),
    'database', current_database(), 'role', current_user,
    'schemas', ARRAY(SELECT s FROM pg_catalog.unnest(current_schemas(true)) s WHERE s !~ '^pg_temp_'),
    'settings', pg_catalog.json_object_agg(name, setting) FILTER (WHERE setting IS DISTINCT FROM boot_val),
    'is_altered', current_user <> session_user OR bool_or(setting <> reset_val AND source = 'session' AND name NOT IN (${trackedSettings})),
    'refusal', CASE WHEN pg_is_in_recovery() THEN 'the connection leads to a standby'
      WHEN current_setting('client_encoding') <> 'UTF8' THEN 'client_encoding is not UTF8'
      WHEN current_setting('standard_conforming_strings') <> 'on' THEN 'standard_conforming_strings is off'
      WHEN EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid = 'pg_catalog.pg_namespace'::regclass AND refobjid = pg_my_temp_schema())
        THEN 'the session has temporary tables'
      WHEN EXISTS (SELECT FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())
        THEN 'the session holds an advisory lock' END)
  FROM pg_catalog.pg_settings WHERE source NOT IN ('default', 'override') AND name !~ '${ignoredSettings}')`;

/** Checks a direct connection's context: apart from its own statements, only a configuration reload changes settings. */
const reloadSql = "pg_catalog.pg_conf_load_time()";

export const probeSql: string = `SELECT ${contextSql}, ${reloadSql}, pg_catalog.pg_backend_pid()`;

/** Parses the result of {@link probeSql}. A pooler is detected by announcing a process ID that isn't the backend's. */
export function contextOf(row: readonly string[], announcedPid: number | null): Context {
  const [json, reloadedAt, pid] = row as [string, string, string];
  const { is_altered, refusal, ...identity } = JSON.parse(json) as ContextReply;
  const isPooled = pid !== String(announcedPid);
  return {
    ...identity,
    id: digestOf(JSON.stringify(identity)),
    refusal:
      refusal ??
      (isPooled && is_altered ? "the session has changed its role or settings behind a pooler" : undefined),
    check: isPooled ? { sql: contextSql, expected: json } : { sql: reloadSql, expected: reloadedAt },
  };
}

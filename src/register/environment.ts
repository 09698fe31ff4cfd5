/** Reads the settings from the environment, with the names, syntax and bounds of the command's variables. */
import { messageOf, RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { readCoordination, nodeVariables as variables } from "../config/variables/node-variables.ts";
import {
  type Environment,
  readVariable,
  unquoted,
  type Variable,
  withCleanNames,
} from "../config/variables/variable.ts";
import { parsePostgresUrl } from "../coordination/postgres/url.ts";
import type { NodeOptions } from "../library/node/node-options.ts";
import { type Log, silentLog } from "../telemetry/log.ts";

export interface Settings {
  readonly url: string;
  /** The URL is the application's, so its clients supply the password and the TLS settings. */
  readonly isUrlShared: boolean;
  /** The coordination store is the database, through `url`. */
  readonly isStoreShared: boolean;
  readonly except: readonly string[];
  readonly options: NodeOptions;
}

/** The library's options that take the value of a variable as it is. */
const plainOptions = {
  node: variables.node,
  role: variables.role,
  platform: variables.platform,
  partitions: variables.partitions,
  backups: variables.backups,
  zone: variables.zone,
  machine: variables.machine,
  advertiseHost: variables.advertise,
  peerTls: variables.peerTls,
  secretFile: variables.secretFile,
  natsDomain: variables.natsDomain,
  natsInboxPrefix: variables.natsInboxPrefix,
  natsTlsFirst: variables.natsTlsFirst,
  maxMemory: variables.maxMemory,
  eviction: variables.eviction,
  noEvict: variables.noEvict,
  membersLost: variables.membersLost,
  recoveryWaitMs: variables.recoveryWait,
  requestDeadlineMs: variables.requestDeadline,
  heartbeatMs: variables.heartbeat,
  leaseMs: variables.lease,
  startTimeoutMs: variables.startTimeout,
  drainTimeoutMs: variables.drainTimeout,
  readyTimeoutMs: variables.readyTimeout,
  slowLogThresholdMs: variables.slowLogThreshold,
} as const satisfies Partial<Record<keyof NodeOptions, Variable<unknown>>>;

/** Unset variables leave the library's defaults. No error quotes a URL. */
export function settingsOf(given: Environment): Settings {
  const env = withCleanNames(given);
  const read = <T>(variable: Variable<T>): T | undefined => readVariable(variable, env);
  const isUrlShared = unquoted(env.RINGCACHE_DATABASE_URL ?? "") === "";
  const url = urlOf(isUrlShared ? "DATABASE_URL" : "RINGCACHE_DATABASE_URL", env);
  const coordination = readCoordination(env);
  const peer = read(variables.peerPort);
  const dir = read(variables.data);
  const natsFiles = defined({
    ...{ creds: read(variables.natsCreds), nkey: read(variables.natsNkey) },
    ...{ ca: read(variables.natsCa), cert: read(variables.natsCert), key: read(variables.natsKey) },
  });
  const options = defined({
    ...Object.fromEntries(
      Object.entries(plainOptions).map(([option, variable]) => [option, read<unknown>(variable)]),
    ),
    coordination: coordination ?? url,
    ...(Object.keys(natsFiles).length > 0 && { natsFiles }),
    ...(read(variables.peerTls) === "certificate" && {
      tlsFiles: { cert: read(variables.tlsCert), key: read(variables.tlsKey), ca: read(variables.tlsCa) },
    }),
    ...{ peerHost: peer?.host || undefined, peerPort: peer?.port },
    // The command reads `auto` as 0.
    maxBuffers: read(variables.maxBuffers) || undefined,
    data:
      dir &&
      defined({
        dir,
        fsync: read(variables.fsync),
        atticMax: read(variables.atticMax) || undefined,
        atticFull: read(variables.atticFull),
      }),
    log: logOf(read(variables.logLevel)),
  });
  // A job may inherit these from a running server.
  if (read(variables.role) === "client")
    for (const name of ["node", "data"]) Reflect.deleteProperty(options, name);
  const except = (env.RINGCACHE_EXCEPT?.match(/(?:"[^"]*"|[^,])+/g) ?? []).map((name) => name.trim());
  return {
    url,
    isUrlShared,
    isStoreShared: coordination === undefined,
    except: except.filter((name) => name !== ""),
    options: options as NodeOptions,
  };
}

function urlOf(name: string, env: Environment): string {
  const given = unquoted(env[name] ?? "");
  // The variables supply all that a URL omits.
  const url = given || (env.PGHOST || env.PGPORT || env.PGDATABASE || env.PGUSER ? "postgres://" : "");
  if (url === "") refuse("set DATABASE_URL or RINGCACHE_DATABASE_URL to the database's postgres:// URL");
  try {
    parsePostgresUrl(url, env);
  } catch (error) {
    refuse(`${given ? name : "a PG variable"} is invalid. ${messageOf(error)}`);
  }
  return url;
}

/** Writes the command's JSON lines, but to stderr, because stdout belongs to the application. */
function logOf(threshold: string | undefined): Log | undefined {
  if (threshold === undefined) return undefined;
  const levels = ["debug", "info", "warn", "error", "silent"];
  const plain = (_: string, value: unknown): unknown => (value instanceof Error ? value.stack : value);
  const writerOf = (level: string) => (fields: object, msg: string) =>
    console.error(JSON.stringify({ level, time: systemRuntime.wallMs(), ...fields, msg }, plain));
  const enabled = levels.slice(levels.indexOf(threshold), -1);
  return { ...silentLog, ...Object.fromEntries(enabled.map((level) => [level, writerOf(level)])) };
}

function defined<T extends object>(object: T): Partial<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Partial<T>;
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}

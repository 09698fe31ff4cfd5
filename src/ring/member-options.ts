/** The node options that an application can pass, and their validation. */

import { pathToFileURL } from "node:url";
import { brand } from "../base/brand.ts";
import { RingcacheError } from "../base/errors.ts";
import { rewordFor } from "../base/option-names.ts";
import { systemRuntime } from "../base/runtime.ts";
import { bounds } from "../config/bounds.ts";
import {
  defaultNodeConfig,
  evictionPolicies,
  type NodeConfig,
  type PeerTls,
  peerTlsModes,
  roles,
} from "../config/config.ts";
import type { Duration } from "../config/durations.ts";
import {
  canHoldOptions,
  described,
  nearest,
  notOptions,
  pickOptions,
  requireChoice,
  requireFunction,
  requireOptions,
} from "../config/options.ts";
import { resolveFolder } from "../config/project-path.ts";
import { nodeVariables, readCoordination } from "../config/variables/node-variables.ts";
import { readVariable, withCleanNames } from "../config/variables/variable.ts";
import { parseStoreAddress, type StoreAddress } from "../coordination/address.ts";
import { MemoryStore } from "../coordination/memory.ts";
import { type NatsFiles, natsFileNames } from "../coordination/nats/files.ts";
import { parseBoolean, parseChoice } from "../input/choice.ts";
import { parseDurationMs } from "../input/duration.ts";
import type { CertificateFiles } from "../net/tls/certificates.ts";
import { defaultLog } from "../telemetry/default-log.ts";
import { guarded, type Log, reworded } from "../telemetry/log.ts";
import { generateNodeId } from "./node-id.ts";
import { type HookSettings, hookFailurePolicies } from "./ownership/hook-types.ts";

/**
 * A cluster without an external store: every node that is given the same instance, all in one process, is a member of
 * it.
 */
export class Embedded {
  /** The in-memory coordination store. @internal */
  readonly store: MemoryStore = new MemoryStore(systemRuntime);
}
brand(Embedded, "Embedded");

/** An option whose name ends in `Ms` takes a number of milliseconds, or a string with a unit. */
type WithDurations<T> = { [Name in keyof T]: Name extends `${string}Ms` ? Duration : T[Name] };

/**
 * `docs/reference/api.md` lists defaults and bounds. `advertiseHost` defaults to the address from which this machine reaches the
 * coordination store. An address that doesn't belong to this node is rejected.
 */
export interface MemberOptions extends Partial<WithDurations<Omit<NodeConfig, keyof StorageConfig>>> {
  /**
   * Where the nodes agree on membership and ownership: a folder such as `"./.ringcache"` for the processes of one
   * machine, a `postgres://` URL, a `nats://` URL, or an embedded cluster. Default: `RINGCACHE_COORDINATION`,
   * `RINGCACHE_NATS` or nats://localhost:4222.
   */
  readonly coordination?: string | Embedded | undefined;
  /** The paths `{ creds, nkey, ca, cert, key }` for NATS, read for each connection. They add to any credentials in the URL. */
  readonly natsFiles?: NatsFiles;
  /** The JetStream domain, if JetStream is behind a leaf node. Default: `RINGCACHE_NATS_DOMAIN`. */
  readonly natsDomain?: string;
  /** Prefix of reply subjects. Default: `_INBOX`. */
  readonly natsInboxPrefix?: string;
  /** Start TLS before the server's greeting, for a server with `handshake_first`. */
  readonly natsTlsFirst?: boolean;
  /**
   * How peer links are protected: TLS with the cluster secret (`"secret"`, the default), TLS with the certificates in
   * `tlsFiles` (`"certificate"`), or not at all (`"off"`, the default for loopback links with a coordination folder).
   */
  readonly peerTls?: PeerTls;
  /** The paths `{ cert, key, ca }` of this node's certificate, private key and CA bundle, reloaded on change. */
  readonly tlsFiles?: CertificateFiles;
  /** A file with the peer link secret, which overrides the secret in the coordination store. Reloaded on change. */
  readonly secretFile?: string;
  /** A pino-compatible logger, whose exceptions become warnings. Default: only lasting faults are reported, as process warnings. */
  readonly log?: Log;
}

/** Settings that apply only to a node that stores entries. */
export type StorageConfig = Pick<
  NodeConfig,
  "maxMemoryBytes" | "maxBuffersBytes" | "eviction" | "noEvict" | "membersLost"
>;

const storageOptionNames: readonly string[] = [
  "maxMemoryBytes",
  "maxBuffersBytes",
  "eviction",
  "noEvict",
  "membersLost",
] satisfies (keyof StorageConfig)[];
const configNames = (Object.keys(defaultNodeConfig) as (keyof NodeConfig)[]).filter(
  (name) => !storageOptionNames.includes(name),
) as (keyof MemberOptions & keyof NodeConfig)[];

/** The names of {@link MemberOptions}, and of the hooks that every ring has. */
export const memberOptionNames: readonly string[] = [
  ...configNames,
  "coordination",
  "natsFiles",
  "natsDomain",
  "natsInboxPrefix",
  "natsTlsFirst",
  "peerTls",
  "tlsFiles",
  "secretFile",
  "log",
  "onOwn",
  "onRelease",
  "whenHookFails",
];

/** Normalizes a cache's or ring's options from their lenient forms. Throws OPTION_INVALID. */
export function memberOptionsOf<T extends MemberOptions>(
  given: T | null,
  known: readonly string[],
  whose: string,
): T {
  if (given !== null && !canHoldOptions(given)) {
    throw new RingcacheError("OPTION_INVALID", notOptions(given, whose, '{ node: "web-1" }'));
  }
  const options: Record<string, unknown> = { ...pickOptions<object>(given ?? {}, known, whose) };
  // A null hook means no hook.
  for (const hook of ["onOwn", "onRelease"]) options[hook] ??= undefined;
  for (const name of known) {
    if (options[name] === null) refuse(`the option ${name} of ${whose} is null; omit it to use its default`);
  }
  for (const [name, choices] of Object.entries({
    role: roles,
    eviction: evictionPolicies,
    peerTls: peerTlsModes,
  })) {
    options[name] = parseChoice(options[name], choices) ?? options[name];
  }
  for (const [name, value] of Object.entries(options)) {
    if (!name.endsWith("Ms") || typeof value !== "string") continue;
    // Rounded as on the command line. Invalid text is kept, so that `checkConfig` can quote it.
    const ms = Math.round(parseDurationMs(value));
    if (!Number.isNaN(ms)) options[name] = ms;
  }
  if (!(options.coordination instanceof Embedded)) selectCluster(options);
  // Make a folder's path absolute, because a start may be retried after the working directory has changed.
  const store = storeOf(options);
  if ("path" in store) options.coordination = pathToFileURL(store.path).href;
  return options as T;
}

/** Obeys the variables that select a cluster, as servers and commands do. */
function selectCluster(options: Record<string, unknown>): void {
  const env = withCleanNames(process.env);
  options.coordination ??= readCoordination(env);
  options.natsDomain ??= readVariable(nodeVariables.natsDomain, env);
  options.platform ??= readVariable(nodeVariables.platform, env);
  for (const option of ["coordination", "platform"] as const) {
    if (options[option] !== undefined) continue;
    const name = nodeVariables[option].env;
    const mistyped = Object.keys(env).find((given) => env[given] && nearest(given, [name]) !== undefined);
    if (mistyped !== undefined && !mistyped.endsWith("_FILE") && mistyped !== name)
      refuse(`${mistyped} is unknown, and ${option} isn't set; did you mean ${name}?`);
  }
}

/** Returns the options with `whenHookFails` spelled as the ring expects it. Throws OPTION_INVALID. */
export function checkedHooks<T extends HookSettings<never>>(options: T): T {
  const { onOwn, onRelease, whenHookFails } = options;
  if (onOwn !== undefined) requireFunction(onOwn, "onOwn");
  if (onRelease !== undefined) requireFunction(onRelease, "onRelease");
  if (whenHookFails === undefined) return options;
  return { ...options, whenHookFails: requireChoice(whenHookFails, hookFailurePolicies, "whenHookFails") };
}

/** Validates the options and fills in the defaults. Throws OPTION_INVALID. */
export function configOf(options: MemberOptions, storage: Partial<StorageConfig>): NodeConfig {
  const { natsFiles, natsTlsFirst = false } = options;
  if (natsFiles !== undefined) {
    checkFiles("natsFiles", natsFiles, natsFileNames, '{ creds: "/run/secrets/nats.creds" }');
  }
  if (parseBoolean(natsTlsFirst) === undefined)
    refuse(`natsTlsFirst must be true or false, not ${described(natsTlsFirst)}`);
  checkLinks(options);
  const set = configNames.filter((name) => options[name] !== undefined).map((name) => [name, options[name]]);
  const unnamed = options.role === "client" && options.node === undefined ? { node: generateNodeId() } : {};
  const config: NodeConfig = { ...defaultNodeConfig, ...Object.fromEntries(set), ...unnamed, ...storage };
  checkConfig({ ...options, ...config });
  return config;
}

/** The coordination store that the options select. Throws OPTION_INVALID. */
export function storeOf({ coordination = "nats://localhost:4222" }: MemberOptions): StoreAddress | Embedded {
  if (coordination instanceof Embedded) return coordination;
  const given: unknown = coordination;
  if (typeof given === "string" || given instanceof URL)
    return parseStoreAddress(String(given), "coordination", (path) => resolveFolder(path, "coordination"));
  // Report only the type: the value may be a database client's configuration, which contains a password.
  return refuse(
    `coordination must be a folder's path, a URL or an Embedded, not a value of type ${typeof given}`,
  );
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}

function checkFiles(whose: string, files: object, names: readonly string[], example: string): void {
  requireOptions(files, names, whose, example);
  for (const [name, file] of Object.entries(files)) {
    if (file === undefined || typeof file === "string") continue;
    throw new RingcacheError("OPTION_INVALID", `${whose}.${name} must be a path, not ${described(file)}`);
  }
}

function checkLinks({ peerTls = "secret", tlsFiles, secretFile = "" }: MemberOptions): void {
  if (!peerTlsModes.includes(peerTls)) {
    refuse(`peerTls must be one of ${peerTlsModes.join(", ")}, not ${described(peerTls)}`);
  }
  if (typeof secretFile !== "string") refuse(`secretFile must be a path, not ${described(secretFile)}`);
  const example = '{ cert: "node.pem", key: "node-key.pem", ca: "ca.pem" }';
  if (tlsFiles !== undefined) checkFiles("tlsFiles", tlsFiles, ["cert", "key", "ca"], example);
  const { cert, key, ca } = tlsFiles ?? {};
  const hasAllFiles = [cert, key, ca].every((file) => file !== undefined && file !== "");
  if (hasAllFiles !== (peerTls === "certificate")) {
    refuse(`peerTls "certificate" and tlsFiles must be set together; tlsFiles is ${example}`);
  }
}

const levels = ["debug", "info", "warn", "error"] as const;

/** The application's logger, or the default one. Throws OPTION_INVALID if it lacks a level. */
export function loggerOf({ log, ...settings }: MemberOptions): Log {
  return log === undefined ? defaultLog : reworded(checkedLog(log), rewordFor(settings));
}

function checkedLog(log: Log): Log {
  const missing = levels.filter((level) => log[level] === undefined).join(", ");
  if (missing !== "") refuse(`log must have the methods debug, info, warn and error; it has no ${missing}`);
  for (const level of levels) requireFunction(log[level], `log.${level}`);
  return guarded(log);
}

const stringOptionNames = configNames.filter((name) => typeof defaultNodeConfig[name] === "string");

/** Rejects invalid settings now, because they would otherwise cause obscure failures much later. */
function checkConfig(config: Record<string, unknown>): void {
  for (const name of stringOptionNames) {
    if (typeof config[name] !== "string") refuse(`${name} must be a string, not ${described(config[name])}`);
  }
  for (const [name, { pattern, bound }] of Object.entries(bounds.names)) {
    const value = config[name] ?? "";
    if (typeof value === "string" && pattern.test(value)) continue;
    refuse(`${name} must be ${bound.replaceAll("`", '"')}, not ${described(value)}`);
  }
  requireChoice(config.role, roles, "role");
  requireChoice(config.eviction, evictionPolicies, "eviction");
  const leaseMs = { ...bounds.ranges.leaseMs, min: 2 * Number(config.heartbeatMs) };
  for (const [name, { min, max }] of Object.entries({ ...bounds.ranges, leaseMs })) {
    const value = config[name];
    if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) continue;
    const unit = name.endsWith("Ms") ? ' milliseconds, or a duration such as "3s" in that range' : "";
    refuse(`${name} must be a whole number from ${min} to ${max}${unit}, not ${described(value)}`);
  }
}

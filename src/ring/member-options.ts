/** The node options that an application can pass, and their validation. */

import { pathToFileURL } from "node:url";
import { brand } from "../base/brand.ts";
import { RingcacheError } from "../base/errors.ts";
import { rewordFor } from "../base/option-names.ts";
import { systemRuntime } from "../base/runtime.ts";
import {
  defaultNodeConfig,
  evictionPolicies,
  machinePattern,
  type NodeConfig,
  replicasMax,
  roles,
} from "../config/config.ts";
import {
  canHoldOptions,
  described,
  notOptions,
  pickOptions,
  requireFunction,
  requireOptions,
  warnOnce,
} from "../config/options.ts";
import { parseStoreAddress, type StoreAddress } from "../coordination/address.ts";
import { MemoryStore } from "../coordination/memory.ts";
import { domainSyntax, inboxPrefixSyntax } from "../coordination/names.ts";
import { type NatsFiles, natsFileNames } from "../coordination/nats/files.ts";
import { parseBoolean, parseChoice } from "../input/choice.ts";
import type { CertificateFiles } from "../net/tls/certificates.ts";
import { type PeerTls, peerTlsModes } from "../peers/links.ts";
import { defaultLog } from "../telemetry/default-log.ts";
import { guarded, type Log, reworded, silentLog } from "../telemetry/log.ts";
import { generateNodeId } from "./node-id.ts";

/** A cluster without an external store: every node that is given the same instance, all in one process, is a member of it. */
export class Embedded {
  /** The in-memory coordination store. */
  readonly store: MemoryStore = new MemoryStore(systemRuntime);
}
brand(Embedded, "Embedded");

/**
 * `docs/library.md` lists defaults and bounds. `advertiseHost` defaults to the
 * address from which this machine reaches the coordination store. An address that doesn't belong to this node
 * is rejected.
 */
export interface MemberOptions extends Partial<Omit<NodeConfig, keyof StorageConfig>> {
  /**
   * Where the nodes agree on membership and ownership: a folder such as `"./.ringcache"` for the processes of one
   * machine, a `postgres://` URL, a `nats://` URL, or an embedded cluster. Default: as `nats`.
   */
  readonly coordination?: string | Embedded | undefined;
  /** In place of `coordination`: a NATS URL, several separated by commas, or an embedded cluster. Default nats://localhost:4222. */
  readonly nats?: string | Embedded;
  /** Files for authenticating with NATS, in addition to any credentials in the URL. */
  readonly natsFiles?: NatsFiles;
  /** The JetStream domain, if JetStream is behind a leaf node. */
  readonly natsDomain?: string;
  /** Prefix of reply subjects. Default: `_INBOX`. */
  readonly natsInboxPrefix?: string;
  /** Start TLS before the server's greeting, for a server with `handshake_first`. */
  readonly natsTlsFirst?: boolean;
  /**
   * How peer links are protected: TLS with the cluster secret (`"secret"`, the default), TLS with the
   * certificates in `tlsFiles` (`"certificate"`), or not at all (`"off"`, the default for loopback links with
   * a coordination folder).
   */
  readonly peerTls?: PeerTls;
  /** This node's certificate, private key and CA bundle. */
  readonly tlsFiles?: CertificateFiles;
  /** A file with the peer link secret, which overrides the secret in the coordination store. */
  readonly secretFile?: string;
  /** A pino-compatible logger. Default: nothing is logged. */
  readonly log?: Log;
  /** @deprecated Use `advertiseRedisCluster`. */
  readonly advertiseRedis?: string;
  /** @deprecated Use `maxMemory` of `createCache`. 0: half of the machine's memory. `joinRing` ignores it. */
  readonly maxMemoryBytes?: number;
  /** The eviction policy of `createCache`. `joinRing` ignores it. */
  readonly eviction?: NodeConfig["eviction"];
}

/** Settings that apply only to a node that stores entries. */
export type StorageConfig = Pick<
  NodeConfig,
  "maxMemoryBytes" | "maxBuffersBytes" | "eviction" | "noEvict" | "membersLost"
>;

const ofStorage: readonly string[] = [
  "maxMemoryBytes",
  "maxBuffersBytes",
  "eviction",
  "noEvict",
  "membersLost",
] satisfies (keyof StorageConfig)[];
const configNames = (Object.keys(defaultNodeConfig) as (keyof NodeConfig)[]).filter(
  (name) => !ofStorage.includes(name),
) as (keyof MemberOptions & keyof NodeConfig)[];

/** The names of {@link MemberOptions}, and of the hooks that every ring has. */
export const memberOptionNames: readonly string[] = [
  ...configNames,
  "coordination",
  "nats",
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
  "advertiseRedis",
  "maxMemoryBytes",
  "eviction",
];

/** The options of `createCache` or `joinRing`, from any form that 0.1.0 accepted. Throws OPTION_INVALID if `given` is no object. */
export function memberOptionsOf<T extends MemberOptions>(
  given: T | null,
  known: readonly string[],
  whose: string,
): T {
  if (given !== null && !canHoldOptions(given)) {
    throw new RingcacheError("OPTION_INVALID", notOptions(given, whose, '{ node: "web-1" }'));
  }
  const options: Record<string, unknown> = { ...pickOptions<object>(given ?? {}, known, whose) };
  // As in `onOwn: isEnabled && load`.
  for (const hook of ["onOwn", "onRelease"]) options[hook] ||= undefined;
  for (const name of ["platform", "zone"]) {
    if (typeof options[name] === "number") options[name] = String(options[name]);
  }
  for (const name of known) {
    if (options[name] !== null) continue;
    warnOnce(`${whose}.${name}`, () => `the option ${name} of ${whose} is null; its default is used`);
    options[name] = undefined;
  }
  for (const [name, choices] of Object.entries({
    role: roles,
    eviction: evictionPolicies,
    peerTls: peerTlsModes,
  })) {
    options[name] = parseChoice(options[name], choices) ?? options[name];
  }
  options.advertiseRedisCluster ??= options.advertiseRedis;
  // A start may be retried after the working directory has changed.
  const store = storeOf(options);
  if ("path" in store) options.coordination = pathToFileURL(store.path).href;
  return options as T;
}

/** Throws OPTION_INVALID. */
export function configOf(options: MemberOptions, storage: Partial<StorageConfig>): NodeConfig {
  const { natsFiles } = options;
  if (natsFiles !== undefined) {
    checkFiles("natsFiles", natsFiles, natsFileNames, '{ creds: "/run/secrets/nats.creds" }');
  }
  checkNatsSettings(options);
  checkLinks(options);
  const set = configNames.filter((name) => options[name] !== undefined).map((name) => [name, options[name]]);
  const unnamed = options.role === "client" && options.node === undefined ? { node: generateNodeId() } : {};
  const config: NodeConfig = { ...defaultNodeConfig, ...Object.fromEntries(set), ...unnamed, ...storage };
  checkConfig(config);
  return config;
}

/** Throws OPTION_INVALID. */
export function storeOf({ coordination, nats }: MemberOptions): StoreAddress | Embedded {
  const refuse = (why: string): never => {
    throw new RingcacheError("OPTION_INVALID", why);
  };
  if (coordination === undefined) {
    if (nats instanceof Embedded) return nats;
    if (nats === undefined || typeof nats === "string")
      return { kind: "nats", url: nats ?? "nats://localhost:4222" };
    return refuse(`nats must be a URL or an Embedded, not ${described(nats)}`);
  }
  if (nats !== undefined) refuse("coordination and nats are both set: remove one of them");
  if (coordination instanceof Embedded) return coordination;
  const given: unknown = coordination;
  if (typeof given === "string" || given instanceof URL)
    return parseStoreAddress(String(given), "coordination");
  // Not its value: a database client's configuration contains a password.
  return refuse(
    `coordination must be a folder's path, a URL or an Embedded, not a value of type ${typeof given}`,
  );
}

function checkNatsSettings(options: MemberOptions): void {
  for (const [name, { pattern, bound }] of [
    ["natsDomain", domainSyntax],
    ["natsInboxPrefix", inboxPrefixSyntax],
  ] as const) {
    const value = options[name] ?? "";
    if (typeof value === "string" && pattern.test(value)) continue;
    throw new RingcacheError("OPTION_INVALID", `${name} must be ${bound}, not ${described(value)}`);
  }
  const { natsTlsFirst = false } = options;
  if (parseBoolean(natsTlsFirst) === undefined) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `natsTlsFirst must be true or false, not ${described(natsTlsFirst)}`,
    );
  }
}

function checkFiles(whose: string, files: object, names: readonly string[], example: string): void {
  requireOptions(files, names, whose, example);
  for (const [name, file] of Object.entries(files)) {
    if (file === undefined || typeof file === "string") continue;
    throw new RingcacheError("OPTION_INVALID", `${whose}.${name} must be a path, not ${described(file)}`);
  }
}

function checkLinks({ peerTls = "secret", tlsFiles, secretFile = "" }: MemberOptions): void {
  const refuse = (why: string): never => {
    throw new RingcacheError("OPTION_INVALID", why);
  };
  if (!peerTlsModes.includes(peerTls)) {
    refuse(`peerTls must be one of ${peerTlsModes.join(", ")}, not ${described(peerTls)}`);
  }
  if (typeof secretFile !== "string") refuse(`secretFile must be a path, not ${described(secretFile)}`);
  const example = '{ cert: "node.pem", key: "node-key.pem", ca: "ca.pem" }';
  if (tlsFiles !== undefined) checkFiles("tlsFiles", tlsFiles, ["cert", "key", "ca"], example);
  const { cert, key, ca } = tlsFiles ?? {};
  const isWhole = [cert, key, ca].every((file) => file !== undefined && file !== "");
  if (isWhole !== (peerTls === "certificate")) {
    refuse(`peerTls "certificate" and tlsFiles must be set together; tlsFiles is ${example}`);
  }
}

const levels = ["debug", "info", "warn", "error"] as const;

/** The application's logger, or the default one. Levels that it lacks are silent. Throws OPTION_INVALID if it has none. */
export function loggerOf({ log, ...settings }: MemberOptions): Log {
  return log === undefined ? defaultLog : reworded(checkedLog(log), rewordFor(settings));
}

function checkedLog(log: Log): Log {
  const present = levels.filter((level) => log[level] !== undefined);
  for (const level of present) requireFunction(log[level], `log.${level}`);
  if (present.length === levels.length) return guarded(log);
  const missing = levels.filter((level) => !present.includes(level)).join(", ");
  const message = `log must have the methods debug, info, warn and error; it has no ${missing}`;
  if (present.length === 0) throw new RingcacheError("OPTION_INVALID", message);
  warnOnce("log", () => message);
  return guarded({
    ...silentLog,
    ...Object.fromEntries(present.map((level) => [level, log[level].bind(log)])),
  });
}

const texts = configNames.filter((name) => typeof defaultNodeConfig[name] === "string");

/** Rejects invalid settings now, because they would otherwise cause obscure failures much later. */
function checkConfig(config: NodeConfig): void {
  const bounded = (name: keyof NodeConfig, min: number, max: number): void => {
    const value = config[name];
    if (typeof value !== "number" || !Number.isInteger(value) || value < min || value > max) {
      throw new RingcacheError(
        "OPTION_INVALID",
        `${name} must be a whole number from ${min} to ${max}, not ${described(value)}`,
      );
    }
  };
  for (const name of texts) {
    const value: unknown = config[name];
    if (typeof value === "string") continue;
    throw new RingcacheError("OPTION_INVALID", `${name} must be a string, not ${described(value)}`);
  }
  if (!/^[A-Za-z0-9_.-]{1,64}$/.test(config.node) || /^\.|\.$|\.\./.test(config.node)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `node must be 1 to 64 letters, digits, "-", "_" or single "." inside, not "${config.node}"`,
    );
  }
  if (!roles.includes(config.role)) {
    const message = `role must be one of ${roles.join(", ")}, not ${described(config.role)}`;
    throw new RingcacheError("OPTION_INVALID", message);
  }
  if (!/^[A-Za-z0-9_-]{1,64}$/.test(config.platform)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `platform must be 1 to 64 letters, digits, "-" or "_", not "${config.platform}"`,
    );
  }
  if (!/^[A-Za-z0-9_.-]{0,64}$/.test(config.zone)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `zone must be empty, or 1 to 64 letters, digits, "-", "_" or ".", not "${config.zone}"`,
    );
  }
  if (!machinePattern.test(config.machine ?? "")) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `machine must be empty, or 1 to 253 letters, digits, "-", "_" or ".", not ${described(config.machine)}`,
    );
  }
  bounded("partitions", 1, 16_384);
  bounded("backups", 0, replicasMax);
  if (!evictionPolicies.includes(config.eviction)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `eviction must be one of ${evictionPolicies.join(", ")}, not ${described(config.eviction)}`,
    );
  }
  bounded("peerPort", 0, 65_535);
  bounded("requestDeadlineMs", 1, 600_000);
  bounded("heartbeatMs", 10, 60_000);
  bounded("leaseMs", 2 * config.heartbeatMs, 600_000);
  bounded("startTimeoutMs", 1, 3_600_000);
  bounded("drainTimeoutMs", 0, 3_600_000);
  bounded("recoveryWaitMs", 0, 3_600_000);
  bounded("readyTimeoutMs", 0, 3_600_000);
  if (config.slowLogThresholdMs !== undefined) bounded("slowLogThresholdMs", 0, 3_600_000);
}

/**
 * PostgreSQL connection URLs, as libpq, `pg` and Prisma accept them. They are parsed by hand, because the WHATWG parser
 * rejects several hosts, an empty host and unescaped passwords. No error quotes the URL: any part may be a password.
 */
import { RingcacheError } from "../../base/errors.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";

const sslModes = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"] as const;
export type SslMode = (typeof sslModes)[number];

const channelBindings = ["disable", "prefer", "require"] as const;

export interface TlsSettings {
  readonly mode: SslMode;
  /** Paths; empty if not set. */
  readonly files: Readonly<Record<"ca" | "cert" | "key" | "pfx", string>>;
  readonly passphrase: string;
  readonly channelBinding: (typeof channelBindings)[number];
  /** Starts with the TLS handshake, which PostgreSQL 17 supports. */
  readonly isDirect: boolean;
}

export interface PostgresTarget {
  /** Tried in order. A host that starts with `/` is the folder of a Unix socket. */
  readonly servers: readonly Address[];
  readonly user: string;
  readonly password: string;
  readonly database: string;
  readonly schema: string;
  readonly tls: TlsSettings;
  /** Command-line options for the backend. */
  readonly options: string;
  readonly applicationName: string;
  /** Per server. */
  readonly connectTimeoutMs: number;
  /** The URL declares a transaction pooler. */
  readonly isPooled: boolean;
  /** For messages: no credentials. */
  readonly location: string;
}

type Environment = Readonly<Record<string, string | undefined>>;
/** The value of a query parameter, or else of libpq's environment variable; empty if neither is set. */
type Lookup = (name: string, variable?: string) => string;

const defaultSchema = "ringcache";
const defaultConnectTimeoutSeconds = 5;
/** An `@` in the value of these parameters doesn't end the credentials. */
const freeTextParameters = /[?&](user|password|host|dbname|options|application_name|schema|ssl[a-z]+)=[^&]*/g;

/** Throws OPTION_INVALID. Unknown parameters are ignored, because they are meant for the application's own client. */
export function parsePostgresUrl(url: string, env: Environment = {}): PostgresTarget {
  const { userInfo, hosts, path, parameters } = split(url.trim());
  const lookUp: Lookup = (name, variable = "") => parameters.get(name) || env[variable] || "";
  const [name = "", ...secret] = userInfo.split(":");
  const user = lookUp("user") || decode(name) || env.PGUSER || env.USER || env.USERNAME || "";
  if (user === "") invalid("has no user name");
  const database = lookUp("dbname") || decode(path) || env.PGDATABASE || user;
  const servers = serversOf(hosts, lookUp, env);
  const schema = lookUp("ringcache_schema") || defaultSchema;
  if (!/^(?!pg_)[A-Za-z_][\w-]{0,62}$/.test(schema))
    invalid("has an invalid ringcache_schema: use up to 63 letters, digits, _ or -, and no pg_ prefix");
  const timeoutSeconds = Number(lookUp("connect_timeout", "PGCONNECT_TIMEOUT"));
  const query = schema === defaultSchema ? "" : `?ringcache_schema=${schema}`;
  return {
    servers,
    user,
    password: lookUp("password") || decode(secret.join(":")) || env.PGPASSWORD || "",
    database,
    schema,
    tls: tlsSettingsOf(lookUp),
    options: lookUp("options", "PGOPTIONS"),
    applicationName: lookUp("application_name") || "ringcache",
    connectTimeoutMs: 1_000 * (timeoutSeconds > 0 ? timeoutSeconds : defaultConnectTimeoutSeconds),
    isPooled: lookUp("pgbouncer") === "true",
    location: `postgres://${servers.map(formatServer).join(",")}/${encodeURIComponent(database)}${query}`,
  };
}

export function isUnixSocket({ host }: Address): boolean {
  return host.startsWith("/");
}

function formatServer(server: Address): string {
  return formatAddress(isUnixSocket(server) ? { ...server, host: encodeURIComponent(server.host) } : server);
}

function split(url: string): {
  userInfo: string;
  hosts: string;
  path: string;
  parameters: Map<string, string>;
} {
  const rest = /^postgres(?:ql)?:\/\/(.*)$/is.exec(url)?.[1];
  if (rest === undefined) invalid("must look like postgres://user:password@host:5432/database");
  const at = rest.replace(freeTextParameters, (text) => " ".repeat(text.length)).lastIndexOf("@");
  const [, hosts = "", path = "", query = ""] = /^([^/?]*)\/?([^?]*)\??(.*)$/s.exec(rest.slice(at + 1))!;
  const parameters = new Map<string, string>();
  // Not URLSearchParams, which would turn a + into a space.
  for (const [, name, value] of query.matchAll(/([^&=]+)=([^&]*)/g)) parameters.set(name!, decode(value!));
  return { userInfo: rest.slice(0, Math.max(at, 0)), hosts, path, parameters };
}

function serversOf(authority: string, lookUp: Lookup, env: Environment): Address[] {
  const listed = authority.split(",").map((part) => {
    const match = /^(?:\[([^\]]+)\]|([^:[\]\s]*))(?::(.*))?$/s.exec(part) ?? invalid("has an invalid host");
    return { host: decode(match[1] ?? match[2] ?? ""), port: match[3] ?? "" };
  });
  const hosts = lookUp("host") === "" ? listed.map(({ host }) => host) : lookUp("host").split(",");
  const ports = lookUp("port") === "" ? listed.map(({ port }) => port) : lookUp("port").split(",");
  return hosts.map((host, index) => {
    const port = ports[ports.length === 1 ? 0 : index] || env.PGPORT || "5432";
    if (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535) invalid("has an invalid port");
    return { host: host || env.PGHOST || "localhost", port: Number(port) };
  });
}

function tlsSettingsOf(lookUp: Lookup): TlsSettings {
  const [rootCert, cert, key] = [
    lookUp("sslrootcert", "PGSSLROOTCERT"),
    lookUp("sslcert", "PGSSLCERT"),
    lookUp("sslkey", "PGSSLKEY"),
  ];
  // In Prisma's URLs, `sslcert` is the CA and comes without a key.
  const isCertCa = key === "" && rootCert === "";
  if (!isCertCa && (cert === "") !== (key === "")) invalid("must set sslcert and sslkey together");
  const ca = isCertCa ? cert : rootCert;
  const channelBinding = lookUp("channel_binding", "PGCHANNELBINDING") || "disable";
  return {
    mode: sslModeOf(lookUp, ca),
    files: { ca: ca === "system" ? "" : ca, cert: isCertCa ? "" : cert, key, pfx: lookUp("sslidentity") },
    passphrase: lookUp("sslpassword"),
    channelBinding: oneOf("channel_binding", channelBinding, channelBindings),
    isDirect: lookUp("sslnegotiation", "PGSSLNEGOTIATION") === "direct",
  };
}

/** libpq's meanings, plus the spellings of `pg` (`ssl`, `no-verify`) and Prisma (`sslaccept`). */
function sslModeOf(lookUp: Lookup, ca: string): SslMode {
  const aliases: Environment = { true: "verify-full", 1: "verify-full", false: "disable", 0: "disable" };
  const ssl = aliases[lookUp("ssl")] ?? lookUp("ssl");
  const given = lookUp("sslmode") || ssl || lookUp("sslmode", "PGSSLMODE") || "prefer";
  if (given === "no-verify") return "require";
  const mode = oneOf("sslmode", given, sslModes);
  if (mode === "disable" || mode === "verify-full") return mode;
  if (ca === "system" || lookUp("sslaccept") === "strict") return "verify-full";
  if (mode === "verify-ca" && ca === "")
    invalid("needs sslrootcert for sslmode=verify-ca; for a public CA, use sslmode=verify-full");
  return ca === "" || lookUp("sslaccept") === "accept_invalid_certs" ? mode : "verify-ca";
}

function oneOf<T extends string>(name: string, value: string, choices: readonly T[]): T {
  const choice = choices.find((each) => each === value);
  return choice ?? invalid(`has an invalid ${name}: use one of ${choices.join(", ")}`);
}

/** Text with a stray `%` was not percent-encoded. */
function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function invalid(problem: string): never {
  throw new RingcacheError("OPTION_INVALID", `The PostgreSQL URL ${problem}.`);
}

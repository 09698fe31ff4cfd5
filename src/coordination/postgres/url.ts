/**
 * PostgreSQL connection URLs, as libpq, `pg` and Prisma accept them. They are parsed by hand, because the WHATWG parser
 * rejects several hosts, an empty host and unescaped passwords. No error quotes the URL: any part may be a password.
 */
import { isIP } from "node:net";
import { type Address, formatAddress } from "../../net/addresses.ts";
import type { CredentialSource } from "./credentials.ts";
import { defaultPasswordFile, type Environment } from "./libpq-files.ts";
import { ConnectionParameters, invalid } from "./parameters.ts";
import { type AuthMethod, authMethodsOf, type TlsSettings, tlsSettingsOf } from "./security-settings.ts";

export interface ServerAddress extends Address {
  /** The IP address to connect to. `host` then only names the server, for TLS and the password file. */
  readonly ip?: string;
}

export interface PostgresTarget {
  /** Tried in order. A host that starts with `/` is the folder of a Unix socket. */
  readonly servers: readonly ServerAddress[];
  readonly user: string;
  readonly password: string;
  /** Used if `password` is empty. */
  readonly passwordFile: string;
  /** The methods with which the server may authenticate this client. */
  readonly authMethods: readonly AuthMethod[];
  readonly database: string;
  readonly schema: string;
  /** The application's own schemas, in the syntax of `search_path`; empty if the URL has no parameter for them. */
  readonly searchPath: string;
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
  readonly warnings: readonly string[];
  /** Asked before each connection. */
  readonly credentials?: CredentialSource | undefined;
}

export const defaultSchema = "ringcache";
const defaultConnectTimeoutSeconds = 5;
/** An `@` in the value of these parameters doesn't end the credentials. */
const freeTextParameters =
  /[?&](user|password|passfile|service|host|dbname|options|application_name|schema|ssl[a-z]+)=[^&]*/g;

/** Throws OPTION_INVALID. Unknown parameters are ignored, because they are meant for the application's own client. */
export function parsePostgresUrl(url: string, env: Environment = {}): PostgresTarget {
  const { userInfo, hosts, path, query } = split(url.trim());
  const parameters = new ConnectionParameters(query, env);
  const partOf = (name: "user" | "password" | "dbname", written: string): string =>
    parameters.inUrl(name) || decode(written) || parameters.defaultOf(name);
  const [name = "", ...secret] = userInfo.split(":");
  const user = partOf("user", name) || env.USER || env.USERNAME || "";
  if (user === "") invalid("has no user name");
  const database = partOf("dbname", path) || user;
  const servers = serversOf(hosts, parameters);
  if (parameters.get("requirepeer") !== "" && servers.some(isUnixSocket))
    parameters.refuse("requirepeer", "ringcache can't check which user runs the server");
  const schema = parameters.get("ringcache_schema") || defaultSchema;
  if (!/^(?!pg_)[A-Za-z_][\w-]{0,62}$/.test(schema))
    invalid("has an invalid ringcache_schema: use up to 63 letters, digits, _ or -, and no pg_ prefix");
  const timeoutSeconds = Number(parameters.get("connect_timeout"));
  return {
    servers,
    user,
    password: partOf("password", secret.join(":")),
    passwordFile: parameters.get("passfile") || defaultPasswordFile(env),
    authMethods: authMethodsOf(parameters),
    database,
    schema,
    searchPath: searchPathOf(parameters),
    tls: tlsSettingsOf(parameters),
    options: parameters.get("options"),
    applicationName: parameters.get("application_name") || "ringcache",
    connectTimeoutMs: 1_000 * (timeoutSeconds > 0 ? timeoutSeconds : defaultConnectTimeoutSeconds),
    isPooled: parameters.get("pgbouncer") === "true",
    location: locationOf(servers, database, schema),
    warnings: parameters.suspicious.map(
      (unknown) =>
        `The PostgreSQL URL has the unknown parameter ${unknown}, which ringcache ignores: check its spelling`,
    ),
  };
}

export function isUnixSocket({ host, ip }: ServerAddress): boolean {
  return ip === undefined && host.startsWith("/");
}

function searchPathOf(parameters: ConnectionParameters): string {
  // Prisma's parameter is a single, case-sensitive name.
  const name = parameters.get("schema").replaceAll('"', '""');
  return name === "" ? parameters.get("search_path") || parameters.get("currentSchema") : `"${name}"`;
}

function locationOf(servers: readonly ServerAddress[], database: string, schema: string): string {
  const hosts = servers.map(({ host, port, ip = host }) => formatServer({ host: ip, port }));
  const query = schema === defaultSchema ? "" : `?ringcache_schema=${schema}`;
  return `postgres://${hosts.join(",")}/${encodeURIComponent(database)}${query}`;
}

function formatServer(server: Address): string {
  return formatAddress(isUnixSocket(server) ? { ...server, host: encodeURIComponent(server.host) } : server);
}

function split(url: string): {
  userInfo: string;
  hosts: string;
  path: string;
  query: Map<string, string>;
} {
  const rest = /^postgres(?:ql)?:\/\/(.*)$/is.exec(url)?.[1];
  if (rest === undefined) invalid("must look like postgres://user:password@host:5432/database");
  const at = rest.replace(freeTextParameters, (text) => " ".repeat(text.length)).lastIndexOf("@");
  const [, hosts = "", path = "", query = ""] = /^([^/?]*)\/?([^?]*)\??(.*)$/s.exec(rest.slice(at + 1))!;
  return { userInfo: rest.slice(0, Math.max(at, 0)), hosts, path, query: parseQuery(query) };
}

/** In the order of each name's last occurrence. Unlike URLSearchParams, libpq doesn't turn a + into a space. */
function parseQuery(text: string): Map<string, string> {
  const query = new Map<string, string>();
  for (const [, written = "", value = ""] of text.matchAll(/([^&=]+)=([^&]*)/g)) {
    const name = decode(written);
    // The server rejects `-c+name=value`, so these can only be spaces, as `pg` reads them.
    const isFormEncoded = name === "options" && value.startsWith("-c+");
    query.delete(name);
    query.set(name, decode(isFormEncoded ? value.replaceAll("+", " ") : value));
  }
  return query;
}

function serversOf(authority: string, parameters: ConnectionParameters): ServerAddress[] {
  const listed = authority.split(",").map((part) => {
    const match = /^(?:\[([^\]]+)\]|([^:[\]\s]*))(?::(.*))?$/s.exec(part) ?? invalid("has an invalid host");
    return { host: decode(match[1] ?? match[2] ?? ""), port: match[3] ?? "" };
  });
  const listOf = (name: "host" | "port"): string[] => {
    const given =
      parameters.inUrl(name) === ""
        ? listed.map((server) => server[name])
        : parameters.inUrl(name).split(",");
    const fallback = parameters.defaultOf(name);
    return given.length === 1 && given[0] === ""
      ? fallback.split(",")
      : given.map((item) => item || fallback);
  };
  const [names, ports] = [listOf("host"), listOf("port")];
  const ips = parameters.get("hostaddr") === "" ? names.map(() => "") : parameters.get("hostaddr").split(",");
  const hosts = names.join() === "" ? ips : names;
  if (ips.length !== hosts.length || ips.some((ip) => ip !== "" && isIP(ip) === 0))
    parameters.refuse("hostaddr", "it must list one IP address for each host");
  if (ports.length > 1 && ports.length < hosts.length) invalid("must have one port, or one for each host");
  return hosts.map((host, index) => {
    const port = ports[ports.length === 1 ? 0 : index] || "5432";
    if (!/^[1-9]\d*$/.test(port) || Number(port) > 65_535) invalid("has an invalid port");
    const ip = ips[index]!;
    return { host: host || ip || "localhost", port: Number(port), ...(ip !== "" && { ip }) };
  });
}

/** Text with a stray `%` was not percent-encoded. */
function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

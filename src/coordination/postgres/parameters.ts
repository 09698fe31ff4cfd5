/**
 * The connection parameters of libpq 18, and where their values come from. One that decides security or the
 * destination is either honoured or refused. No error quotes a value, which may be part of a password.
 */
import { RingcacheError } from "../../base/errors.ts";
import { nearest } from "../../config/options.ts";
import { type Environment, readService } from "./libpq-files.ts";

/** The parameters that are read, each with its environment variable. */
const variables = {
  service: "PGSERVICE",
  host: "PGHOST",
  hostaddr: "PGHOSTADDR",
  port: "PGPORT",
  dbname: "PGDATABASE",
  target_session_attrs: "PGTARGETSESSIONATTRS",
  user: "PGUSER",
  password: "PGPASSWORD",
  passfile: "PGPASSFILE",
  require_auth: "PGREQUIREAUTH",
  channel_binding: "PGCHANNELBINDING",
  requirepeer: "PGREQUIREPEER",
  gssencmode: "PGGSSENCMODE",
  scram_client_key: "",
  scram_server_key: "",
  min_protocol_version: "PGMINPROTOCOLVERSION",
  ssl: "",
  sslmode: "PGSSLMODE",
  requiressl: "PGREQUIRESSL",
  sslnegotiation: "PGSSLNEGOTIATION",
  sslrootcert: "PGSSLROOTCERT",
  sslcert: "PGSSLCERT",
  sslkey: "PGSSLKEY",
  sslpassword: "",
  sslcertmode: "PGSSLCERTMODE",
  sslcrl: "PGSSLCRL",
  sslcrldir: "PGSSLCRLDIR",
  sslsni: "PGSSLSNI",
  ssl_min_protocol_version: "PGSSLMINPROTOCOLVERSION",
  ssl_max_protocol_version: "PGSSLMAXPROTOCOLVERSION",
  options: "PGOPTIONS",
  connect_timeout: "PGCONNECT_TIMEOUT",
  // PGAPPNAME names the application's own sessions.
  application_name: "",
  // The rest belong to Prisma, other drivers and ringcache.
  sslaccept: "",
  sslidentity: "",
  pgbouncer: "",
  schema: "",
  search_path: "",
  currentSchema: "",
  ringcache_schema: "",
} as const;

type Name = keyof typeof variables;

/** Requirements that can't be met: the parameter, the values that are acceptable, and why no other is. */
const limits: readonly (readonly [Name, readonly string[], string])[] = [
  ["target_session_attrs", ["any", "read-write", "primary", "prefer-standby"], "ringcache needs the primary"],
  ["gssencmode", ["disable", "prefer"], "ringcache has no GSSAPI encryption; use sslmode"],
  ["sslcertmode", ["disable", "allow"], "ringcache can't check that the server asks for a certificate"],
  ["min_protocol_version", ["3.0"], "ringcache uses protocol 3.0"],
  ["scram_client_key", [], "use a password"],
  ["scram_server_key", [], "use a password"],
];

const securityLike = /^(ssl|tls|gss|require|channel|reject|ringcache)[\w-]{0,40}$/i;
/** These enable features that stay off, so ignoring them weakens nothing. */
const harmless = ["sslcompression", "sslkeylogfile", "gsslib", "gssdelegation"];

/** As in libpq, the URL overrides the service file, which overrides the environment. */
export class ConnectionParameters {
  readonly #url: ReadonlyMap<string, string>;
  readonly #service = new Map<string, string>();
  readonly #env: Environment;

  /** Throws OPTION_INVALID. */
  constructor(url: ReadonlyMap<string, string>, env: Environment) {
    this.#url = url;
    this.#env = env;
    if (this.get("service") !== "") this.#loadService();
    for (const [name, accepted, why] of limits) {
      if (!["", ...accepted].includes(this.get(name))) this.refuse(name, why);
    }
    // Every TLS parameter begins with `ssl`, so that one would be suggested for all.
    const known = Object.keys(variables).filter((name) => name !== "ssl");
    for (const name of this.suspicious) {
      const meant = nearest(name, known);
      if (meant !== undefined) invalid(`has the unknown parameter ${name}; did you mean ${meant}?`);
    }
  }

  /** Unknown parameters whose names suggest a security requirement or a setting of ringcache. */
  get suspicious(): string[] {
    return [...this.#url.keys(), ...this.#service.keys()].filter(
      (name) => securityLike.test(name) && !Object.hasOwn(variables, name) && !harmless.includes(name),
    );
  }

  /** Empty if it isn't set. */
  get(name: Name): string {
    return this.inUrl(name) || this.defaultOf(name);
  }

  inUrl(name: Name): string {
    return this.#url.get(name) ?? "";
  }

  /** The value that applies if the URL has none. */
  defaultOf(name: Name): string {
    return this.#service.get(name) || this.#env[variables[name]] || "";
  }

  /** Whether the URL has `name` after `other`, or without it. */
  follows(name: Name, other: Name): boolean {
    const names = [...this.#url.keys()];
    return names.indexOf(name) > names.indexOf(other);
  }

  refuse(name: Name, why: string): never {
    const source = this.#service.has(name) ? "the service file" : variables[name];
    invalid(`can't be used with this ${name}${this.inUrl(name) === "" ? ` (from ${source})` : ""}: ${why}`);
  }

  #loadService(): void {
    const lines =
      readService(this.get("service"), this.#env) ??
      this.refuse("service", "its definition was not found; set PGSERVICEFILE");
    for (const line of lines) {
      const [, name, value] = /^(\w+)=(.*)$/.exec(line) ?? [];
      if (name === undefined || name === "service")
        this.refuse("service", "its lines must be name=value, without LDAP lookups or nested services");
      if (!this.#service.has(name)) this.#service.set(name, value!);
    }
  }
}

export function oneOf<T extends string>(name: Name, value: string, choices: readonly T[]): T {
  const choice = choices.find((each) => each === value);
  return choice ?? invalid(`has an invalid ${name}: use one of ${choices.join(", ")}`);
}

export function invalid(problem: string): never {
  throw new RingcacheError("OPTION_INVALID", `The PostgreSQL URL ${problem}.`);
}

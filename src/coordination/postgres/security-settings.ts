/** Interprets the connection parameters for TLS and authentication. Everything here throws OPTION_INVALID. */
import type { ConnectionOptions, SecureVersion } from "node:tls";
import { type ConnectionParameters, invalid, oneOf } from "./parameters.ts";

const sslModes = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"] as const;
export type SslMode = (typeof sslModes)[number];

export function isStronger(mode: SslMode, other: SslMode): boolean {
  return sslModes.indexOf(mode) > sslModes.indexOf(other);
}

const authMethods = ["none", "password", "md5", "scram-sha-256", "gss", "sspi", "oauth"] as const;
export type AuthMethod = (typeof authMethods)[number];

const channelBindings = ["disable", "prefer", "require"] as const;
const tlsVersions = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"] as const;

export interface TlsSettings {
  readonly mode: SslMode;
  /** Paths; empty if not set. */
  readonly files: Readonly<Record<"ca" | "cert" | "key" | "pfx" | "crl" | "crlFolder", string>>;
  readonly passphrase: string;
  readonly channelBinding: (typeof channelBindings)[number];
  /** Starts with the TLS handshake, which PostgreSQL 17 supports. */
  readonly isDirect: boolean;
  /** Server Name Indication. */
  readonly sendsName: boolean;
  /** Undefined: Node's default. */
  readonly minVersion: SecureVersion | undefined;
  readonly maxVersion: SecureVersion | undefined;
  /** Those of an application's client. The settings above override them. */
  readonly options?: ConnectionOptions;
}

export function tlsSettingsOf(parameters: ConnectionParameters): TlsSettings {
  const files = filesOf(parameters);
  const mode = sslModeOf(parameters, files.ca);
  for (const name of ["sslcrl", "sslcrldir"] as const) {
    if (parameters.get(name) !== "" && mode !== "disable" && !mode.startsWith("verify"))
      parameters.refuse(name, "revocation is checked only with sslmode=verify-ca or verify-full");
  }
  const versionOf = (name: `ssl_${"min" | "max"}_protocol_version`): SecureVersion | undefined => {
    const given = parameters.get(name).replace(/^tlsv/i, "TLSv");
    return given === "" ? undefined : oneOf(name, given, tlsVersions);
  };
  // libpq always prefers binding, which fails with Ed25519 certificates and proxies that re-encrypt. It protects
  // nothing unless require_auth keeps an impostor from asking for a weaker method instead.
  const binding =
    parameters.get("channel_binding") || (parameters.get("require_auth") === "" ? "disable" : "prefer");
  return {
    mode,
    files: { ...files, ca: files.ca === "system" ? "" : files.ca },
    passphrase: parameters.get("sslpassword"),
    channelBinding: oneOf("channel_binding", binding, channelBindings),
    isDirect: parameters.get("sslnegotiation") === "direct",
    sendsName: (parameters.get("sslsni") || "1").startsWith("1"),
    minVersion: versionOf("ssl_min_protocol_version"),
    maxVersion: versionOf("ssl_max_protocol_version"),
  };
}

/** The methods that `require_auth` allows. It lists either those, or the forbidden ones, each after a `!`. */
export function authMethodsOf(parameters: ConnectionParameters): readonly AuthMethod[] {
  const given = parameters.get("require_auth");
  if (given === "") return authMethods;
  const isNegated = given.startsWith("!");
  const listed = given.split(",").map((item) => {
    if (item.startsWith("!") !== isNegated) parameters.refuse("require_auth", "negate all methods or none");
    return oneOf("require_auth", item.replace(/^!/, ""), authMethods);
  });
  return authMethods.filter((method) => listed.includes(method) !== isNegated);
}

function filesOf(parameters: ConnectionParameters): TlsSettings["files"] {
  const [rootCert, cert, key] = [
    parameters.get("sslrootcert"),
    parameters.get("sslcert"),
    parameters.get("sslkey"),
  ];
  // In Prisma's URLs, `sslcert` is the CA and comes without a key.
  const isCertCa = key === "" && rootCert === "";
  const trust = {
    ca: isCertCa ? cert : rootCert,
    crl: parameters.get("sslcrl"),
    crlFolder: parameters.get("sslcrldir"),
  };
  if (parameters.get("sslcertmode") === "disable") return { ...trust, cert: "", key: "", pfx: "" };
  if (!isCertCa && (cert === "") !== (key === "")) invalid("must set sslcert and sslkey together");
  return { ...trust, cert: isCertCa ? "" : cert, key, pfx: parameters.get("sslidentity") };
}

/** libpq's meanings, plus the spellings of `pg` (`no-verify`) and Prisma (`sslaccept`). */
function sslModeOf(parameters: ConnectionParameters, ca: string): SslMode {
  const given = givenModeOf(parameters);
  if (given === "no-verify") return "require";
  const mode = oneOf("sslmode", given, sslModes);
  if (mode === "disable" || mode === "verify-full") return mode;
  const accept = parameters.get("sslaccept");
  if (accept !== "") oneOf("sslaccept", accept, ["strict", "accept_invalid_certs"]);
  if (ca === "system" || accept === "strict") return "verify-full";
  if (mode === "verify-ca" && ca === "")
    invalid("needs sslrootcert for sslmode=verify-ca; for a public CA, use sslmode=verify-full");
  return ca === "" || accept === "accept_invalid_certs" ? mode : "verify-ca";
}

/**
 * Combines `sslmode` with its synonyms. Where libpq and `pg` disagree, the stricter reading wins: `ssl=true` verifies
 * as in `pg`, and a synonym overrides an earlier `sslmode` as in libpq, but never weakens it.
 */
function givenModeOf(parameters: ConnectionParameters): string {
  const aliases: Readonly<Record<string, string>> = {
    true: "verify-full",
    1: "verify-full",
    false: "disable",
    0: "disable",
  };
  const ssl = parameters.get("ssl");
  const requiresSsl = parameters.get("requiressl").startsWith("1");
  const given = parameters.inUrl("sslmode") || (aliases[ssl] ?? ssl) || parameters.defaultOf("sslmode");
  if (given === "") return requiresSsl ? "require" : "prefer";
  const isOverridden =
    (requiresSsl && parameters.follows("requiressl", "sslmode")) ||
    (ssl === "true" && parameters.follows("ssl", "sslmode"));
  return isOverridden && ["disable", "allow", "prefer"].includes(given) ? "require" : given;
}

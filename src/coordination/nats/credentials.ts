/** Credentials for NATS. They are looked up for each connection, so new ones apply from the next reconnect. */
import {
  type Authenticator,
  credsAuthenticator,
  nkeyAuthenticator,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from "@nats-io/transport-node";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { normalizeLines } from "../../input/text-file.ts";
import { checkKeyPair } from "../../net/tls/certificates.ts";
import { bundleExpiry, type CertificateExpiry, chainExpiry } from "../../net/tls/expiry.ts";
import type { Log } from "../../telemetry/log.ts";
import { type CredentialFile, credentialFile } from "../credential-file.ts";
import type { NatsFiles } from "./files.ts";
import { parseNatsUrls } from "./url.ts";

/** Authenticates with the password or token in the current URL. */
export function urlAuthenticator(currentUrl: () => string): Authenticator {
  return () => {
    const { user, password = "", token } = parseNatsUrls(currentUrl());
    if (token !== undefined) return tokenAuthenticator(token)();
    return user === undefined ? undefined : usernamePasswordAuthenticator(user, password)();
  };
}

export interface NatsCertificates {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
}

export interface NatsCredentials {
  /** Authenticates with the creds file or nkey, if one is configured. */
  readonly authenticator: Authenticator;
  /** Getters that return the current contents. Undefined if there are no TLS files. */
  readonly certificates: NatsCertificates | undefined;
  expiries(): CertificateExpiry[];
  /** Warnings about files that can't be reloaded. */
  warnings(): string[];
}

interface TlsFile extends NatsCertificates {
  readonly expiries: readonly CertificateExpiry[];
}

/** Throws OPTION_INVALID. */
export function openCredentials(files: NatsFiles, runtime: Runtime, log: Log): NatsCredentials {
  const tlsFiles = openTlsFiles(files, runtime, log);
  const signIn = openSignInFile(files, log);
  const certificates = {};
  for (const { current } of tlsFiles) {
    for (const name of ["ca", "cert", "key"] as const) {
      if (name in current())
        Object.defineProperty(certificates, name, { enumerable: true, get: () => current()[name] });
    }
  }
  return {
    authenticator: (nonce) => signIn?.current()(nonce),
    certificates: tlsFiles.length === 0 ? undefined : certificates,
    expiries: () => tlsFiles.flatMap((file) => file.current().expiries),
    warnings: () => [signIn, ...tlsFiles].flatMap((file) => file?.warnings() ?? []),
  };
}

function openSignInFile(
  { creds = "", nkey = "" }: NatsFiles,
  log: Log,
): CredentialFile<Authenticator> | undefined {
  if (creds !== "" && nkey !== "") refuse("use either a creds file or an nkey for NATS, not both");
  if (creds === "" && nkey === "") return undefined;
  return open([creds || nkey], log, ([text = ""]) => {
    try {
      const authenticator =
        creds === "" ? nkeyAuthenticator(seedIn(text)) : credsAuthenticator(Buffer.from(text));
      // An error during the handshake would close the connection permanently.
      authenticator("nonce");
      return authenticator;
    } catch (error) {
      const kind = creds === "" ? "nkey" : "creds";
      return refuse(`${creds || nkey} is not a valid NATS ${kind} file: ${messageOf(error)}`);
    }
  });
}

function openTlsFiles(
  { ca = "", cert = "", key = "" }: NatsFiles,
  runtime: Runtime,
  log: Log,
): CredentialFile<TlsFile>[] {
  if ((cert === "") !== (key === ""))
    refuse("the NATS client certificate and its private key must be set together");
  const parseCa = ([pem = ""]: readonly string[]): TlsFile => ({
    ca: checkedPem(ca, pem),
    expiries: bundleExpiry(ca, pem, runtime.wallMs()),
  });
  const parsePair = ([certPem = "", keyPem = ""]: readonly string[]): TlsFile => {
    const pair = { cert: checkedPem(cert, certPem), key: checkedPem(key, keyPem) };
    try {
      checkKeyPair({ cert, key }, Buffer.from(pair.cert), Buffer.from(pair.key));
    } catch (error) {
      refuse(messageOf(error));
    }
    return { ...pair, expiries: chainExpiry(cert, certPem) };
  };
  return [
    ...(ca === "" ? [] : [open([ca], log, parseCa)]),
    ...(cert === "" ? [] : [open([cert, key], log, parsePair)]),
  ];
}

function checkedPem(path: string, text: string): string {
  return /-----BEGIN [\s\S]*-----END /.test(text) ? text : refuse(`${path} is not a PEM file`);
}

/** The file may also hold comments and the public key. */
function seedIn(text: string): Buffer {
  return Buffer.from(/^S[A-Z2-7]{57}$/m.exec(text)?.[0] ?? refuse("it has no seed"));
}

function open<T>(
  paths: readonly string[],
  log: Log,
  parse: (texts: readonly string[]) => T,
): CredentialFile<T> {
  // The client's creds parser accepts no blank line within a block.
  const textOf = (content: Buffer): string => normalizeLines(content).toString().replace(/\n+/g, "\n");
  try {
    return credentialFile({ paths, parse: (contents) => parse(contents.map(textOf)), log });
  } catch (cause) {
    if (cause instanceof RingcacheError) throw cause;
    const message = `cannot read a NATS credentials or TLS file: ${messageOf(cause)}`;
    throw new RingcacheError("OPTION_INVALID", message, { cause });
  }
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}

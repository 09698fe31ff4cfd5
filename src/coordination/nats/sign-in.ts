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
import { bundleExpiry, type CertificateExpiry, chainExpiry } from "../../net/tls/expiry.ts";
import type { Log } from "../../telemetry/log.ts";
import { credentialFile } from "../credential-file.ts";
import type { NatsFiles } from "./files.ts";
import { parseNatsUrls } from "./url.ts";

/** The password or token in the current URL. */
export function urlAuthenticator(currentUrl: () => string): Authenticator {
  return () => {
    const { user, password = "", token } = parseNatsUrls(currentUrl());
    if (token !== undefined) return tokenAuthenticator(token)();
    return user === undefined ? undefined : usernamePasswordAuthenticator(user, password)();
  };
}

/** The creds file or nkey, if there is one. Throws OPTION_INVALID. */
export function fileAuthenticator({ creds = "", nkey = "" }: NatsFiles, log: Log): Authenticator {
  if (creds !== "" && nkey !== "") refuse("use either a creds file or an nkey for NATS, not both");
  if (creds === "" && nkey === "") return () => undefined;
  const current = open(creds || nkey, log, (text) => {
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
  return (nonce) => current()(nonce);
}

export interface NatsCertificates {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
}

export interface NatsTlsFiles {
  /** Getters that return the current contents. Undefined if there are no files. */
  readonly certificates: NatsCertificates | undefined;
  expiries(): CertificateExpiry[];
}

/** Throws OPTION_INVALID. */
export function openTlsFiles(
  { ca = "", cert = "", key = "" }: NatsFiles,
  runtime: Runtime,
  log: Log,
): NatsTlsFiles {
  if ((cert === "") !== (key === ""))
    refuse("the NATS client certificate and its private key must be set together");
  const certificates = {};
  const paths = Object.entries({ ca, cert, key }).filter(([, path]) => path !== "");
  const files = paths.map(([name, path]) => {
    const current = open(path, log, (pem) => {
      if (!/-----BEGIN [\s\S]*-----END /.test(pem)) refuse(`${path} is not a PEM file`);
      return {
        pem,
        expiries: name === "ca" ? bundleExpiry(path, pem, runtime.wallMs()) : chainExpiry(path, pem),
      };
    });
    Object.defineProperty(certificates, name, { enumerable: true, get: () => current().pem });
    return current;
  });
  return {
    certificates: files.length === 0 ? undefined : certificates,
    expiries: () => files.flatMap((current) => current().expiries),
  };
}

/** The file may also hold comments and the public key. */
function seedIn(text: string): Buffer {
  return Buffer.from(/^S[A-Z2-7]{57}$/m.exec(text)?.[0] ?? refuse("it has no seed"));
}

function open<T>(path: string, log: Log, parseText: (text: string) => T): () => T {
  // The client's creds parser accepts no blank line within a block.
  const parse = (content: Buffer): T => parseText(normalizeLines(content).toString().replace(/\n+/g, "\n"));
  try {
    return credentialFile({ path, parse, log });
  } catch (cause) {
    if (cause instanceof RingcacheError) throw cause;
    const message = `cannot read a NATS credentials or TLS file: ${messageOf(cause)}`;
    throw new RingcacheError("OPTION_INVALID", message, { cause });
  }
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}

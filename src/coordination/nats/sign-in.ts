/** Files by which a node signs in to NATS. They are read anew for each connection, so a new one is in force from the next on. */
import { readFileSync } from "node:fs";
import { type Authenticator, credsAuthenticator, nkeyAuthenticator } from "@nats-io/transport-node";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { normalizeLines } from "../../input/text-file.ts";
import type { NatsFiles } from "./files.ts";

/** Throws OPTION_INVALID for what can't be read, or doesn't go together. */
export function authenticatorOf({ creds = "", nkey = "" }: NatsFiles): Authenticator | undefined {
  if (creds !== "" && nkey !== "") refuse("use either a creds file or an nkey for NATS, not both");
  if (creds === "" && nkey === "") return undefined;
  const authenticator =
    creds !== "" ? credsAuthenticator(latest(creds)) : nkeyAuthenticator(seedOf(latest(nkey)));
  try {
    // During the handshake, a malformed file would look like an unreachable server.
    authenticator("nonce");
  } catch (error) {
    refuse(
      `${creds || nkey} is not a valid NATS ${creds === "" ? "nkey" : "creds"} file: ${messageOf(error)}`,
    );
  }
  return authenticator;
}

export interface NatsCertificates {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
}

/** The PEM files, as getters that read them again. Undefined if there are none. Throws OPTION_INVALID. */
export function certificatesOf({ ca = "", cert = "", key = "" }: NatsFiles): NatsCertificates | undefined {
  if ((cert === "") !== (key === ""))
    refuse("the NATS client certificate and its private key must be set together");
  if (ca === "" && cert === "") return undefined;
  const certificates = {};
  for (const [name, file] of Object.entries({ ca, cert, key })) {
    if (file === "") continue;
    const content = latest(file);
    if (!content().includes("-----BEGIN ")) refuse(`${file} is not a PEM file`);
    Object.defineProperty(certificates, name, { enumerable: true, get: () => content().toString() });
  }
  return certificates;
}

/** What the file holds whenever that is asked; while it can't be read, what it held last. Throws if it can't be read now. */
function latest(file: string): () => Buffer {
  let known = read(file);
  return () => {
    try {
      known = read(file);
    } catch {
      // It may just be replaced, or this process has no descriptor left.
    }
    return known;
  };
}

/** The file may also hold comments and the public key. */
function seedOf(content: () => Buffer): () => Buffer {
  return () => Buffer.from(/^S[A-Z2-7]{57}$/m.exec(content().toString())?.[0] ?? refuse("it has no seed"));
}

function read(file: string): Buffer {
  try {
    // The client's creds parser accepts no blank line within a block.
    return Buffer.from(normalizeLines(readFileSync(file)).toString().replace(/\n+/g, "\n"));
  } catch (cause) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `cannot read a NATS credentials or TLS file: ${messageOf(cause)}`,
      {
        cause,
      },
    );
  }
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}

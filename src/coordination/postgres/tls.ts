/** Node's TLS options for an `sslmode`. Files are read for each connection, so renewed certificates take effect. */
import { readFileSync } from "node:fs";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { TlsSettings } from "./url.ts";

/** Throws OPTION_INVALID if a file is unreadable or malformed. */
export function tlsOptionsOf({ mode, files, passphrase }: TlsSettings): ConnectionOptions {
  try {
    const secureContext = createSecureContext({
      ...(files.ca !== "" && { ca: readPem(files.ca) }),
      ...(files.cert !== "" && { cert: readPem(files.cert), key: readPem(files.key) }),
      ...(files.pfx !== "" && { pfx: readFileSync(files.pfx) }),
      ...(passphrase !== "" && { passphrase }),
    });
    return {
      secureContext,
      rejectUnauthorized: mode === "verify-ca" || mode === "verify-full",
      ...(mode === "verify-ca" && { checkServerIdentity: () => undefined }),
    };
  } catch (cause) {
    const message = `Cannot use the TLS files of the PostgreSQL URL: ${messageOf(cause)}.`;
    throw new RingcacheError("OPTION_INVALID", message, { cause });
  }
}

/** Node ignores a CA file in another format, which would later look like an untrusted server. */
function readPem(path: string): Buffer {
  const content = readFileSync(path);
  if (!content.includes("-----BEGIN ")) throw new Error(`${path} is not a PEM file`);
  return content;
}

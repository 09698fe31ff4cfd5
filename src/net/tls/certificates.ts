/** Loads and validates the TLS certificate, private key and CA bundle. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, wallMsOf } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { bundleExpiry, type CertificateExpiry, chainExpiry } from "./expiry.ts";
import { LiveFiles } from "./live-files.ts";

/** All are paths of PEM files. */
export interface CertificateFiles {
  /** This node's certificate, followed by any intermediates. */
  readonly cert: string;
  /** Its private key, without a passphrase. */
  readonly key: string;
  /** The CA bundle. If absent or empty, the system trust store is used. */
  readonly ca?: string;
}

/** Can be passed to `node:tls`, which ignores `expiries`. */
export interface Certificates {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca?: Buffer;
  readonly expiries: readonly CertificateExpiry[];
}

/** Throws OPTION_INVALID if the files are missing, mismatched or expired. */
export function openCertificates(
  files: CertificateFiles,
  runtime: Runtime,
  log: Log,
): Promise<LiveFiles<Certificates>> {
  const { cert, key, ca = "" } = files;
  const paths = ca === "" ? [cert, key] : [cert, key, ca];
  const parse = (contents: readonly Buffer[]): Certificates => checked(files, contents, runtime.wallMs());
  return LiveFiles.open({ what: "the TLS certificate", paths, parse, runtime, log });
}

function checked(files: CertificateFiles, contents: readonly Buffer[], nowMs: number): Certificates {
  const [cert, key, ca] = contents as readonly [Buffer, Buffer, Buffer?];
  const own = checkKeyPair(files, cert, key);
  if (nowMs > wallMsOf(own.validTo)) throw new Error(`${files.cert} expired on ${own.validTo}`);
  if (nowMs < wallMsOf(own.validFrom)) throw new Error(`${files.cert} isn't valid before ${own.validFrom}`);
  if (ca !== undefined) certificateIn(files.ca!, ca);
  const certificates = { cert, key, ...(ca !== undefined && { ca }) };
  // Surfaces any other OpenSSL error, such as a key that is too weak.
  createSecureContext(certificates);
  const authorities = ca === undefined ? [] : bundleExpiry(files.ca!, ca, nowMs);
  return { ...certificates, expiries: [...chainExpiry(files.cert, cert), ...authorities] };
}

/** Returns the certificate. Throws if either is unreadable, or if they don't belong together. */
export function checkKeyPair(files: CertificateFiles, cert: Buffer, key: Buffer): X509Certificate {
  const own = certificateIn(files.cert, cert);
  if (own.checkPrivateKey(privateKeyIn(files.key, key))) return own;
  throw new Error(`the private key in ${files.key} doesn't match the certificate in ${files.cert}`);
}

function certificateIn(path: string, pem: Buffer): X509Certificate {
  try {
    return new X509Certificate(pem);
  } catch (cause) {
    throw new Error(`${path} contains no PEM certificate`, { cause });
  }
}

function privateKeyIn(path: string, pem: Buffer): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw new Error(`${path} contains no readable PEM private key: ${messageOf(cause)}`, { cause });
  }
}

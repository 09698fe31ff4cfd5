/** When the certificates in a PEM file expire. */
import { X509Certificate } from "node:crypto";
import { wallMsOf } from "../../base/runtime.ts";

export interface CertificateExpiry {
  /** Path. */
  readonly file: string;
  /** Distinguished name, on one line. */
  readonly subject: string;
  /** In milliseconds since 1970. */
  readonly expiresAtMs: number;
}

export function expiryOf(file: string, { subject = "", validTo }: X509Certificate): CertificateExpiry {
  return { file, subject: subject.replaceAll("\n", ", "), expiresAtMs: wallMsOf(validTo) };
}

/** The first certificate of a chain to expire. Empty if the text has none. */
export function chainExpiry(file: string, pem: Buffer | string): CertificateExpiry[] {
  return byExpiry(file, pem).slice(0, 1);
}

/** The next CA of a bundle to expire. Bundles accumulate expired entries, so those count only if no other remains. */
export function bundleExpiry(file: string, pem: Buffer | string, nowMs: number): CertificateExpiry[] {
  const all = byExpiry(file, pem);
  const next = all.find(({ expiresAtMs }) => expiresAtMs > nowMs);
  return next === undefined ? all.slice(-1) : [next];
}

function byExpiry(file: string, pem: Buffer | string): CertificateExpiry[] {
  const blocks = String(pem).match(/-----BEGIN ([A-Z0-9 ]*CERTIFICATE)-----[^-]*-----END \1-----/g) ?? [];
  const expiries = blocks.flatMap((block) => {
    try {
      return [expiryOf(file, new X509Certificate(block))];
    } catch {
      // Whether the file is usable is for TLS to decide.
      return [];
    }
  });
  return expiries.sort((a, b) => a.expiresAtMs - b.expiresAtMs);
}

/** A temporary certificate authority for one test file. It issues certificates as `ringcache cert` does. */
import { execFileSync } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { makeCertificate } from "../../src/cli/commands/cert.ts";

/** Paths of files in PEM. */
export interface CertificatePaths {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export class TestAuthority {
  readonly dir: string;

  static async create(): Promise<TestAuthority> {
    return new TestAuthority(await mkdtemp(join(tmpdir(), "ringcache-tls-")));
  }

  private constructor(dir: string) {
    this.dir = dir;
  }

  /** Issues a certificate, by default for localhost. A second certificate for a name overwrites the first. */
  make(...names: readonly string[]): Promise<CertificatePaths> {
    return makeCertificate(this.dir, names.length === 0 ? ["localhost", "127.0.0.1", "::1"] : names);
  }

  remove(): Promise<void> {
    return rm(this.dir, { recursive: true, force: true });
  }
}

/** Reads the files into `node:tls` client options. */
export async function contentsOf({
  ca,
  cert,
  key,
}: CertificatePaths): Promise<Record<"ca" | "cert" | "key", Buffer>> {
  return { ca: await readFile(ca), cert: await readFile(cert), key: await readFile(key) };
}

/** Writes a self-signed certificate for this machine, which expires after `days`, to `NAME.pem` and `NAME-key.pem`. */
export function selfSigned(dir: string, name: string, days: number): CertificatePaths {
  const [cert, key] = [join(dir, `${name}.pem`), join(dir, `${name}-key.pem`)];
  const args = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split(" ");
  const names = ["-subj", `/CN=${name}`, "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"];
  execFileSync("openssl", [...args, ...names, "-days", String(days), "-out", cert, "-keyout", key], {
    stdio: "pipe",
  });
  return { ca: cert, cert, key };
}

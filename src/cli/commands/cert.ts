/**
 * `ringcache cert [NAME...]`: creates development certificates. Node.js generates the keys but can't sign
 * certificates, so the system's openssl does that.
 */
import { execFile } from "node:child_process";
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { access, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { isIP } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../base/errors.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { replaceFile } from "../client/replace-file.ts";

const certificateMode = 0o644;
const localNames = ["localhost", "127.0.0.1", "::1"];
const authorityDays = 3_650;
/** The longest validity that browsers accept. */
const daysMax = 398;
const namePattern = /^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9._-]{0,251}[A-Za-z0-9_])?$/;

export interface MadeCertificate {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export async function cert(context: ClientContext): Promise<number> {
  const { operands, values } = context;
  const names = operands.length === 0 ? localNames : operands;
  const made = await makeCertificate(values.dir, names);
  const { ca, cert, key } = made;
  const files = `--tls-cert ${cert} --tls-key ${key}`;
  await printResult(
    context,
    made,
    `${cert} is for ${names.join(", ")}, with its key in ${key}. ${ca} signed it.

Start a node with it:
  ringcache start ${files}
Clients must trust ${ca}:
  ringcache status --url https://localhost:8080 --tls-ca ${ca}
  curl --cacert ${ca} https://localhost:8080/health

This CA is for development only: anyone with ${join(values.dir, "ca-key.pem")} can impersonate any node.
`,
  );
  return 0;
}

/**
 * Creates a certificate for all `names`, named after the first. It is signed by the folder's CA, which is
 * created if missing.
 */
export async function makeCertificate(dir: string, names: readonly string[]): Promise<MadeCertificate> {
  const wrong = names.find((name) => isIP(name) === 0 && !namePattern.test(name));
  if (wrong !== undefined) {
    throw new CommandError(`${JSON.stringify(wrong)} is not a valid host name, address or node id.`, 2);
  }
  await mkdir(dir, { recursive: true });
  const file = names[0]!.replace(/[^A-Za-z0-9._-]/g, "_");
  const [ca, caKey] = [join(dir, "ca.pem"), join(dir, "ca-key.pem")];
  const made = { ca, cert: join(dir, `${file}.pem`), key: join(dir, `${file}-key.pem`) };
  const scratch = await mkdtemp(join(tmpdir(), "ringcache-cert-"));
  try {
    const config = join(scratch, "openssl.cnf");
    await writeFile(config, configFor(names));
    // An existing pair is replaced only after openssl has succeeded.
    const [newKey, newCert] = [join(scratch, "key.pem"), join(scratch, "cert.pem")];
    const install = async (keyPath: string, certPath: string): Promise<void> => {
      await replaceFile(keyPath, await readFile(newKey));
      await replaceFile(certPath, await readFile(newCert), certificateMode);
    };
    const isThere = await access(ca).then(
      () => true,
      () => false,
    );
    if (!isThere) {
      await makeKey(newKey);
      const subject = ["-subj", "/CN=ringcache development authority"];
      const days = ["-days", String(authorityDays)];
      await openssl([
        "req",
        "-x509",
        "-new",
        "-config",
        config,
        "-key",
        newKey,
        ...subject,
        ...days,
        "-out",
        newCert,
      ]);
      await install(caKey, ca);
    }
    await makeKey(newKey);
    const request = join(scratch, "request.pem");
    const subject = ["-subj", `/CN=${names[0]!.slice(0, 64)}`];
    await openssl(["req", "-new", "-config", config, "-key", newKey, ...subject, "-out", request]);
    const serial = ["-set_serial", `0x01${randomBytes(15).toString("hex")}`];
    const signed = ["-CA", ca, "-CAkey", caKey, ...serial, "-days", String(daysMax), "-sha256"];
    const extensions = ["-extfile", config, "-extensions", "node"];
    await openssl(["x509", "-req", "-in", request, ...signed, ...extensions, "-out", newCert]);
    await install(made.key, made.cert);
  } finally {
    await rm(scratch, { recursive: true });
  }
  return made;
}

function configFor(names: readonly string[]): string {
  const alternatives = names.map((name) => `${isIP(name) === 0 ? "DNS" : "IP"}:${name}`);
  return `[req]
distinguished_name = subject
x509_extensions = authority
[subject]
[authority]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[node]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature
extendedKeyUsage = serverAuth, clientAuth
subjectAltName = ${alternatives.join(", ")}
`;
}

async function makeKey(path: string): Promise<void> {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  await writeFile(path, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
}

function openssl(args: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    execFile("openssl", args, (error, _stdout, stderr) => {
      if (error === null) resolve();
      else if (error.code === "ENOENT") {
        const message = "`ringcache cert` needs openssl, which is not installed.";
        reject(new CommandError(message, 1, { cause: error }));
      } else reject(new CommandError(`openssl failed: ${stderr.trim() || messageOf(error)}`, 1));
    });
  });
}

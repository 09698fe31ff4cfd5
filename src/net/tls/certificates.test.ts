import { X509Certificate } from "node:crypto";
import { copyFile, mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, expect, test } from "vitest";
import { type CertificatePaths, TestAuthority } from "../../../tests/support/certificates.ts";
import { beforeAllWith } from "../../../tests/support/requirements.ts";
import { type Runtime, systemRuntime } from "../../base/runtime.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import { type CertificateFiles, type Certificates, openCertificates } from "./certificates.ts";
import type { LiveFiles } from "./live-files.ts";

let authority: TestAuthority;
let good: CertificatePaths;
let other: CertificatePaths;
const open: LiveFiles<Certificates>[] = [];

beforeAllWith(["openssl"], async () => {
  authority = await TestAuthority.create();
  good = await authority.make("good");
  other = await authority.make("other");
});
afterAll(() => authority?.remove());
afterEach(() => {
  for (const files of open.splice(0)) files.close();
});

/** A runtime whose wall clock is shifted by some years. */
const runtimeAt = (offsetYears: number): Runtime => ({
  ...systemRuntime,
  wallMs: () => systemRuntime.wallMs() + offsetYears * 365 * 86_400_000,
});

async function opened(files: CertificateFiles, log: Log = silentLog): Promise<LiveFiles<Certificates>> {
  const certificates = await openCertificates(files, systemRuntime, log);
  open.push(certificates);
  return certificates;
}

const nameOf = (certificates: Certificates): string => new X509Certificate(certificates.cert).subject;

test("an unusable certificate is rejected with the reason and the file name", async () => {
  const text = join(authority.dir, "text.pem");
  await writeFile(text, "no certificate");
  const refusalOf = async (files: Partial<CertificateFiles>, runtime = systemRuntime): Promise<string> => {
    const error: unknown = await openCertificates({ ...good, ...files }, runtime, silentLog).catch(
      (thrown: unknown) => thrown,
    );
    expect(error).toMatchObject({ code: "OPTION_INVALID" });
    return (error as Error).message.replaceAll(`${authority.dir}/`, "");
  };
  const begin = "the TLS certificate can't be used: ";
  expect(await refusalOf({ cert: join(authority.dir, "absent.pem") })).toContain(
    `${begin}ENOENT: no such file`,
  );
  expect(await refusalOf({ cert: authority.dir })).toContain(`${begin}EISDIR`);
  expect(await refusalOf({ cert: text })).toBe(`${begin}text.pem contains no PEM certificate`);
  expect(await refusalOf({ ca: text })).toBe(`${begin}text.pem contains no PEM certificate`);
  expect(await refusalOf({ key: text })).toContain(`${begin}text.pem contains no readable PEM private key`);
  expect(await refusalOf({ key: other.key })).toBe(
    `${begin}the private key in other-key.pem doesn't match the certificate in good.pem`,
  );
  expect(await refusalOf({}, runtimeAt(2))).toContain(`${begin}good.pem expired on `);
  expect(await refusalOf({}, runtimeAt(-1))).toContain(`${begin}good.pem isn't valid before `);
});

test("certificate files replaced one at a time take effect together, and invalid ones never do", async () => {
  const folder = join(authority.dir, "live");
  await mkdir(folder);
  const files = { cert: join(folder, "cert.pem"), key: join(folder, "key.pem") };
  const put = async (from: CertificatePaths): Promise<void> => {
    await copyFile(from.cert, files.cert);
    await copyFile(from.key, files.key);
  };
  await put(good);
  const logged: string[] = [];
  const note: Log["info"] & Log["error"] = ({ event }) => void logged.push(event);
  const certificates = await opened(files, { ...silentLog, info: note, error: note });
  const seen: string[] = [];
  certificates.onChange((value) => seen.push(nameOf(value)));
  await put(other);
  await expect.poll(() => seen).toEqual(["CN=other"]);
  expect(nameOf(certificates.value)).toBe("CN=other");
  expect(logged).toEqual(["file-reloaded"]);

  await rm(files.key);
  await expect.poll(() => logged).toEqual(["file-reloaded", "file-refused"]);
  expect(nameOf(certificates.value)).toBe("CN=other");
  await put(good);
  await certificates.reload();
  expect(seen).toEqual(["CN=other", "CN=good"]);
});

import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import { CertificateWatch } from "./certificate-watch.ts";

const dayMs = 86_400_000;

test("a certificate is a warning from 14 days before its expiry, and is logged once a day", async () => {
  const runtime = new ManualRuntime();
  const warn = vi.fn();
  const certificate = { file: "tls.crt", subject: "CN=a", expiresAtMs: runtime.wallMs() + 14 * dayMs + 1 };
  const certificates = () => [certificate, { ...certificate, expiresAtMs: certificate.expiresAtMs + dayMs }];
  const watch = new CertificateWatch({ node: "a", runtime, log: { ...silentLog, warn }, certificates });
  const after = async (ms: number): Promise<readonly string[]> => {
    await runtime.advance(ms);
    return watch.warnings();
  };
  expect(await after(0)).toEqual([]);
  expect(await after(1)).toEqual(['a certificate of a expires within 14 days: renew "CN=a" in tls.crt']);
  expect(await after(dayMs - 1)).toHaveLength(1);
  expect(warn).toHaveBeenCalledTimes(1);
  expect(await after(13 * dayMs)).toEqual([expect.stringContaining("expires within 1 day:")]);
  expect(await after(2)).toEqual([expect.stringContaining("has expired")]);
  expect(warn).toHaveBeenCalledTimes(3);
  expect(watch.remainingMs()).toEqual({ "tls.crt": -1 });
});

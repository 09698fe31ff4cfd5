/** Warns of this node's certificates before they expire. */
import { counted } from "../../base/counted.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { CertificateExpiry } from "../../net/tls/expiry.ts";
import type { Log } from "../../telemetry/log.ts";

const dayMs = 86_400_000;
const warnWithinMs = 14 * dayMs;

export interface CertificateWatchOptions {
  readonly node: string;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Called for every sample, so it must be cheap. */
  certificates(): readonly CertificateExpiry[];
}

export class CertificateWatch {
  readonly #options: CertificateWatchOptions;
  /** The warnings already logged. Their text counts whole days, so each is logged again daily. */
  #warnings: readonly string[] = [];

  constructor(options: CertificateWatchOptions) {
    this.#options = options;
  }

  /** By file; negative after the expiry. */
  remainingMs(): Record<string, number> {
    const nowMs = this.#options.runtime.wallMs();
    return Object.fromEntries(this.#byFile().map(({ file, expiresAtMs }) => [file, expiresAtMs - nowMs]));
  }

  /** Also logs new warnings. */
  warnings(): readonly string[] {
    const { node, runtime, log } = this.#options;
    const before = this.#warnings;
    this.#warnings = this.#byFile().flatMap(({ file, subject, expiresAtMs }) => {
      const leftMs = expiresAtMs - runtime.wallMs();
      if (leftMs > warnWithinMs) return [];
      const days = Math.ceil(leftMs / dayMs);
      const when = leftMs <= 0 ? "has expired" : `expires within ${counted(days, "day")}`;
      const warning = `a certificate of ${node} ${when}: renew "${subject}" in ${file}`;
      if (!before.includes(warning)) log.warn({ event: "certificate-expiring", file, subject }, warning);
      return [warning];
    });
    return this.#warnings;
  }

  /** A file can serve several purposes. Its earliest expiry counts. */
  #byFile(): CertificateExpiry[] {
    const latestFirst = [...this.#options.certificates()].sort((a, b) => b.expiresAtMs - a.expiresAtMs);
    return [...new Map(latestFirst.map((expiry) => [expiry.file, expiry])).values()];
  }
}

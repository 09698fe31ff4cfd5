/** Warnings for adapters that bypass the cache when it fails, so that an outage doesn't disable caching silently. */

import { RingcacheError } from "../../base/errors.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";

export class Warnings {
  readonly #adapter: string;
  readonly #reportedCodes = new Set<string>();

  /** `adapter` is the adapter's import path, such as `ringcache/next`. */
  constructor(adapter: string) {
    this.#adapter = adapter;
  }

  /** Emits a process warning, once per error code. */
  add(error: unknown): void {
    const code = error instanceof RingcacheError ? error.code : "INTERNAL";
    if (this.#reportedCodes.has(code)) return;
    this.#reportedCodes.add(code);
    process.emitWarning(`${this.#adapter} continues without the cache: ${redactedMessageOf(error)}`, {
      code,
    });
  }
}

/** For adapters that go on without the cache when it fails: unless they say so, nobody sees that nothing is cached. */
import { messageOf, RingcacheError } from "../../base/errors.ts";

export class Warnings {
  readonly #adapter: string;
  readonly #told = new Set<string>();

  /** `adapter`: as it is imported. */
  constructor(adapter: string) {
    this.#adapter = adapter;
  }

  /** As a warning of the process, once for each kind of error. */
  add(error: unknown): void {
    const code = error instanceof RingcacheError ? error.code : "INTERNAL";
    if (this.#told.has(code)) return;
    this.#told.add(code);
    process.emitWarning(`${this.#adapter} continues without the cache: ${messageOf(error)}`, { code });
  }
}

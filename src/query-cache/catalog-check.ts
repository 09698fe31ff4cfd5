/** Tells the other processes when the catalog was last seen unchanged, so that one check serves all of them. */
import { unrestorableTag } from "../engine/keyspace/reserved-tags.ts";
import type { Cache } from "../library/cache.ts";
import type { QueryBackend } from "../library/query-backend.ts";
import type { LogReading } from "./change-log.ts";
import { shortHash } from "./column-values.ts";

const ttl = "1h";

/** A complete reading, as a key that only a process with the same view of the same catalog computes. */
export class CatalogCheck {
  readonly reading: LogReading;
  readonly #backend: QueryBackend<Cache>;
  readonly #key: string;

  constructor(backend: QueryBackend<Cache>, sqlNames: readonly string[], reading: LogReading) {
    const { head, role, search_path, fingerprint, definitions } = reading;
    const view = [head.generation, sqlNames, role, search_path, fingerprint, definitions];
    this.reading = reading;
    this.#backend = backend;
    this.#key = `checked:${shortHash(JSON.stringify(view))}`;
  }

  /** After a failure, the others check for themselves. */
  publish(): void {
    this.#backend.cursors
      .set(this.#key, this.reading.at_ms, { ttl, tags: [unrestorableTag] })
      .catch(() => {});
  }

  /** When any process last published an equal check, by the database's clock. */
  repeatedAtMs(): Promise<number | undefined> {
    return this.#backend.cursors.get<number>(this.#key);
  }
}

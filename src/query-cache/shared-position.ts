/** The position of the results in the cluster, which all processes advance together. */
import { unrestorableTag } from "../engine/keyspace/reserved-tags.ts";
import type { Cache } from "../library/cache.ts";
import type { QueryBackend } from "../library/query-backend.ts";
import type { Advance, Cursor } from "./cursor.ts";
import { cursorKeyOf, type Position } from "./follower.ts";

/** Cursors expire so that those of earlier generations don't accumulate. */
const cursorTtl = "7d";

export class SharedPosition implements Position {
  readonly #backend: QueryBackend<Cache>;

  constructor(backend: QueryBackend<Cache>) {
    this.#backend = backend;
  }

  cursorOf(generation: string): Promise<Cursor | undefined> {
    return this.#backend.cursors.get<Cursor>(cursorKeyOf(generation));
  }

  async invalidate({ invalidated }: Omit<Advance, "next">): Promise<void> {
    if (invalidated.length > 0) await this.#backend.cursors.invalidateTag(invalidated);
  }

  async store(generation: string, cursor: Cursor): Promise<void> {
    await this.#backend.cursors.set(cursorKeyOf(generation), cursor, {
      ttl: cursorTtl,
      tags: [unrestorableTag],
    });
  }
}

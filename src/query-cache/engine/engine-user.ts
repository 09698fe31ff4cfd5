/** One query cache's use of an engine: the internal interface behind `QueryCache`, which `register/` also calls. */
import { inNeutralContext } from "../../base/neutral-context.ts";
import { described } from "../../config/options.ts";
import { oldestPeer, thisRelease } from "../../config/release.ts";
import type { Cache } from "../../library/cache.ts";
import { type QueryBackend, queryBackendMethod } from "../../library/query-backend.ts";
import { closedError } from "../database.ts";
import { invalid } from "../tables.ts";
import type { Settings } from "./parts.ts";
import { QueryEngine } from "./query-engine.ts";

/** Throws OPTION_INVALID for anything but a cache. One without `withLock` is from an older copy of this package. */
export function backendOf(cache: unknown): QueryBackend<Cache> {
  const given = Object(cache);
  if (queryBackendMethod in given && "withLock" in given) return given[queryBackendMethod](thisRelease.level);
  return invalid(
    `queryCache needs a cache of release ${oldestPeer.release} or later, not ${described(cache)}`,
  );
}

export class EngineUser {
  /** That of the user's own cache, whose serializer may differ from that of the engine's other users. */
  readonly backend: QueryBackend<Cache>;
  readonly engine: QueryEngine;
  /** Stands for this object in the engine, which must not keep it in memory. */
  readonly #id = Symbol();
  #isClosed = false;

  constructor(backend: QueryBackend<Cache>, settings: Settings) {
    this.backend = backend;
    this.engine = inNeutralContext(() => QueryEngine.open(backend, settings, this.#id));
  }

  /** Throws CLOSED. */
  openEngine(): QueryEngine {
    if (this.#isClosed || this.engine.isClosed) throw closedError();
    return this.engine;
  }

  /** Resolves after the first catch-up, or once that has taken too long. */
  async attach(pg: unknown): Promise<void> {
    await inNeutralContext(() => this.openEngine().attach(pg, this.#id, false));
  }

  /** Attaches a driver whose client is waiting, and resolves as soon as its hooks are installed. */
  async hook(pg: unknown): Promise<void> {
    await inNeutralContext(() => this.openEngine().attach(pg, this.#id, true));
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.engine.release(this.#id);
  }
}

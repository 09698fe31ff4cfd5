/** Executes `QueryCache.getOrSet`: through the cache if no change can have been missed, and otherwise without it. */
import type { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime } from "../../base/runtime.ts";
import type { FactoryContext } from "../../library/loads/factory-call.ts";
import type { Factory } from "../../library/loads/key-load.ts";
import { timeoutMsOf, unlessAborted } from "../../library/options/calls.ts";
import type { LoadOptions } from "../../library/options/load-options.ts";
import type { QueryBackend, QueryResults } from "../../library/query-backend.ts";
import type { CatchUpState } from "./follower.ts";
import type { Freshness } from "./freshness.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import type { Read } from "./reads.ts";
import { alterationOf } from "./round-trip.ts";

interface Query {
  readonly key: string;
  readonly factory: Factory<unknown>;
  readonly options: LoadOptions;
  readonly reads: readonly Read[];
}

export class QueryReader {
  readonly #runtime: Runtime;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #warnings: QueryWarnings;
  /** A private namespace for loads that bypass the cache, because another query cache may use another database. */
  readonly #uncached: QueryResults;
  #runningLoads = 0;

  constructor(
    { host, resultsOf }: QueryBackend<unknown>,
    freshness: Freshness<CatchUpState | RingcacheError>,
    warnings: QueryWarnings,
  ) {
    this.#runtime = host.runtime;
    this.#freshness = freshness;
    this.#warnings = warnings;
    this.#uncached = resultsOf(host.runtime.randomBytes(8).toString("hex"));
  }

  /** Whether a factory is running whose result will be stored. */
  get isLoading(): boolean {
    return this.#runningLoads > 0;
  }

  read(query: Query): Promise<unknown> {
    let neededMs = this.#freshness.beginRead();
    // Invalidations reach keys at different times. An outer result that is being reloaded must not copy an inner one that is still outdated.
    if (this.#runningLoads > 0) neededMs = Math.max(neededMs, this.#uncached.enclosingLoadAtMs ?? neededMs);
    const state = this.#freshness.asOf(neededMs);
    return state === undefined ? this.#readAfterCatchUp(neededMs, query) : this.#readFrom(state, query);
  }

  /** Waits for a catch-up, for at most half of the call's `timeout`, and then reads. */
  async #readAfterCatchUp(neededMs: number, query: Query): Promise<unknown> {
    const { signal, timeout } = query.options;
    const waiting = this.#freshness.wait(
      neededMs,
      timeout === undefined ? Infinity : timeoutMsOf(timeout) / 2,
    );
    const state = await keptAlive(this.#runtime, signal ? unlessAborted(waiting, signal, "none") : waiting);
    return await this.#readFrom(state, query);
  }

  #readFrom(state: CatchUpState | RingcacheError, query: Query): Promise<unknown> {
    if (!("results" in state)) return this.#bypass(state, query);
    const gap = state.coverage.gapIn(query.reads);
    if (gap !== undefined) return this.#bypass(gap.error, query);
    return state.results.getOrSet(query.key, (context) => this.#load(state, query, context), query.options);
  }

  async #load(
    { coverage, tags, results }: CatchUpState,
    { factory, options, reads }: Query,
    context: FactoryContext<unknown>,
  ): Promise<unknown> {
    for (const tag of coverage.tagsOf(reads, tags, options.tags?.length ?? 0)) context.tags(tag);
    this.#runningLoads++;
    try {
      const value = await factory(context);
      const alteration = alterationOf(value, results.serializer);
      if (alteration === undefined) return value;
      this.#warnings.bypassed(
        `${alteration}. Return plain data, such as the rows alone, or give the cache a serializer that preserves it`,
      );
      return context.skip(value);
    } finally {
      this.#runningLoads--;
    }
  }

  #bypass(why: RingcacheError, { key, factory, options }: Query): Promise<unknown> {
    if (why.code === "CLOSED") throw why;
    this.#warnings.bypassed(why.message);
    // Callers that share a load get serialized copies, so a value that serialization would alter isn't shared.
    const unaltered: Factory<unknown> = async (context) => {
      const value = await factory(context);
      return alterationOf(value, this.#uncached.serializer) === undefined ? value : context.skip(value);
    };
    return this.#uncached.bypass(key, unaltered, options, why);
  }
}

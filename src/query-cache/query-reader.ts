/** Executes `QueryCache.getOrSet`: through the cache if no change can have been missed, and otherwise without it. */
import type { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import type { FactoryContext } from "../library/loads/factory-call.ts";
import type { Factory } from "../library/loads/key-load.ts";
import { timeoutMsOf, unlessAborted } from "../library/options/calls.ts";
import type { LoadOptions } from "../library/options/load-options.ts";
import type { QueryBackend, QueryResults } from "../library/query-backend.ts";
import { lacksTriggers, tagsMax } from "./coverage.ts";
import { FactoryReads, type Seen } from "./factory-reads.ts";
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
  /** The caller's cache, whose serializer may differ from that of another user of this reader. */
  readonly backend: QueryBackend<unknown>;
}

export class QueryReader {
  isUsed = false;
  readonly factories: FactoryReads;
  /** Called before each factory whose result will be stored. */
  onLoad: () => void = () => {};
  /** Set with `tables: "auto"`. Called with the tables in `reads` if one of them lacks working triggers. */
  onUnwatched: ((sqlName: string) => void) | undefined;
  readonly #runtime: Runtime;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #warnings: QueryWarnings;
  /** A private namespace for loads that bypass the cache, because another query cache may use another database. */
  readonly #uncachedId: string;
  readonly #latestResults = new WeakMap<
    object,
    { readonly sourceId: string; readonly results: QueryResults }
  >();

  constructor(
    { host }: QueryBackend<unknown>,
    freshness: Freshness<CatchUpState | RingcacheError>,
    warnings: QueryWarnings,
  ) {
    this.#runtime = host.runtime;
    this.#freshness = freshness;
    this.#warnings = warnings;
    this.factories = new FactoryReads(warnings);
    this.#uncachedId = host.runtime.randomBytes(8).toString("hex");
  }

  read(query: Query): Promise<unknown> {
    this.isUsed = true;
    let neededMs = this.#freshness.beginRead();
    if (this.factories.isAnyRunning) {
      const results = this.#resultsOf(this.#freshness.state, query);
      this.factories.addNested(results.enclosingLoads?.() ?? [], query.reads);
      // Invalidations reach keys at different times. An outer result that is being reloaded must not copy an inner one that is still outdated.
      neededMs = Math.max(neededMs, results.enclosingLoadAtMs ?? neededMs);
    }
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
    if (state instanceof Error) return this.#bypass(state, query);
    const gap = state.coverage.gapIn(query.reads);
    if (gap !== undefined) return this.#bypass(gap.error, query);
    const results = this.#resultsOf(state, query);
    return results.getOrSet(
      query.key,
      (context) => this.#load(state, results, query, context),
      query.options,
    );
  }

  #resultsOf(state: CatchUpState | RingcacheError | undefined, { backend }: Query): QueryResults {
    const sourceId = state !== undefined && "sourceId" in state ? state.sourceId : this.#uncachedId;
    if (this.#latestResults.get(backend)?.sourceId !== sourceId)
      this.#latestResults.set(backend, { sourceId, results: backend.resultsOf(sourceId) });
    return this.#latestResults.get(backend)!.results;
  }

  async #load(
    state: CatchUpState,
    results: QueryResults,
    query: Query,
    context: FactoryContext<unknown>,
  ): Promise<unknown> {
    const seen = this.factories.begin(context);
    this.onLoad();
    try {
      const value = await query.factory(context);
      const alteration = alterationOf(value, results.serializer);
      const problem =
        alteration === undefined
          ? this.#addTags(state, query, seen, context)
          : `${alteration}. Return plain data, such as the rows alone, or give the cache a serializer that preserves it`;
      if (problem === undefined) return value;
      this.#warnings.bypassed(problem);
      return context.skip(value);
    } finally {
      this.factories.end(context);
    }
  }

  /** Returns why the result can't be stored, if it has read a table whose changes may be missed. */
  #addTags(
    { coverage, tags }: CatchUpState,
    query: Query,
    seen: Seen,
    context: FactoryContext<unknown>,
  ): string | undefined {
    const { reads, hasUnwatched } = this.factories.complete(query.reads, seen, coverage);
    const gap = coverage.gapIn(reads);
    if (gap !== undefined) return gap.error.message;
    // New triggers invalidate this tag, so the result is loaded again once the table is watched.
    const extra = hasUnwatched && this.onUnwatched !== undefined ? [tags.statements] : [];
    const otherCount = (query.options.tags?.length ?? 0) + extra.length;
    const fits = new Set(reads.map(({ table }) => table)).size + otherCount < tagsMax;
    for (const tag of extra.concat(coverage.tagsOf(fits ? reads : query.reads, tags, otherCount)))
      context.tags(tag);
    return undefined;
  }

  #bypass(why: RingcacheError, query: Query): Promise<unknown> {
    const { key, factory, options } = query;
    const uncached = this.#resultsOf(why, query);
    if (why.code === "CLOSED") throw why;
    this.#warnings.bypassed(why.message);
    if (lacksTriggers(why.message)) for (const { table } of query.reads) this.onUnwatched?.(table);
    // Callers that share a load get serialized copies, so a value that serialization would alter isn't shared.
    const unaltered: Factory<unknown> = async (context) => {
      const value = await factory(context);
      return alterationOf(value, uncached.serializer) === undefined ? value : context.skip(value);
    };
    return uncached.bypass(key, unaltered, options, why);
  }
}

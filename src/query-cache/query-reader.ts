/** Executes `QueryCache.getOrSet`: through the cache if no change can have been missed, and otherwise without it. */
import type { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import type { Factory, FactoryCall, FactoryContext } from "../library/loads/factory-call.ts";
import { timeoutMsOf, unlessAborted } from "../library/options/calls.ts";
import type { LoadOptions } from "../library/options/load-options.ts";
import type { QueryBackend, QueryResults } from "../library/query-backend.ts";
import type { Host } from "../library/requests/host.ts";
import { tagsMax } from "../storage/extension.ts";
import { FactoryReads, Seen } from "./factory-reads.ts";
import type { CatchUpState } from "./follower.ts";
import type { Freshness } from "./freshness.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import type { Read } from "./reads.ts";
import { needsTriggers, type Refusal } from "./refusals.ts";
import { alterationOf } from "./round-trip.ts";
import type { StrandedWriters } from "./stranded-writers.ts";

interface Query {
  readonly key: string;
  readonly factory: Factory<unknown>;
  readonly options: LoadOptions;
  readonly reads: readonly Read[];
  /** The caller's cache, whose serializer may differ from that of another user of this reader. */
  readonly backend: QueryBackend<unknown>;
}

interface ReaderParts {
  readonly host: Host;
  readonly freshness: Freshness<CatchUpState | RingcacheError>;
  readonly warnings: QueryWarnings;
  readonly stranded: StrandedWriters;
  /** Set with `tables: "auto"`. Told of each table that may lack triggers. */
  readonly installer: { requestForFactory(sqlName: string): void } | undefined;
}

export class QueryReader {
  isUsed = false;
  readonly factories: FactoryReads;
  /** The qualified names of the tables on which results have depended. */
  readonly neededTables = new Set<string>();
  readonly #host: Host;
  readonly #installer: ReaderParts["installer"];
  readonly #runtime: Runtime;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #warnings: QueryWarnings;
  readonly #stranded: StrandedWriters;
  /** A private namespace for loads that bypass the cache, because another query cache may use another database. */
  readonly #uncachedId: string;
  readonly #latestResults = new WeakMap<
    object,
    { readonly sourceId: string; readonly results: QueryResults }
  >();

  constructor({ host, freshness, warnings, stranded, installer }: ReaderParts) {
    this.#host = host;
    this.#installer = installer;
    this.#stranded = stranded;
    this.#runtime = host.runtime;
    this.#freshness = freshness;
    this.#warnings = warnings;
    this.factories = new FactoryReads(warnings);
    this.#uncachedId = host.runtime.randomBytes(8).toString("hex");
  }

  read(query: Query): Promise<unknown> {
    this.isUsed = true;
    let neededMs = this.#freshness.beginRead();
    let enclosing: Seen[] | undefined;
    if (this.factories.running.size > 0) {
      const results = this.#resultsOf(this.#freshness.state, query);
      enclosing = this.factories.of(results.enclosingLoads());
      // Invalidations reach keys at different times. An outer result that is being reloaded must not copy an inner one that is still outdated.
      neededMs = Math.max(neededMs, results.enclosingLoadAtMs ?? neededMs);
    }
    const stranded = this.#stranded.check();
    if (stranded !== undefined) this.#freshness.suspend("rows");
    const state = stranded ?? this.#freshness.asOf(neededMs);
    const result =
      state === undefined ? this.#readAfterCatchUp(neededMs, query) : this.#readFrom(state, query);
    return enclosing?.length ? this.#passOn(result, query, enclosing) : result;
  }

  /** Makes the enclosing factories depend on all that a nested result does, which its own factory may have extended. */
  async #passOn(result: Promise<unknown>, query: Query, enclosing: readonly Seen[]): Promise<unknown> {
    for (const { nestedReads } of enclosing) for (const read of query.reads) nestedReads.push(read);
    const value = await result;
    const { state } = this.#freshness;
    if (state === undefined || state instanceof Error || state.coverage.gapIn(query.reads)) return value;
    const declared = state.coverage.tagsOf(query.reads, state.tags, 0);
    for (const tag of await this.#resultsOf(state, query).tagsOf(query.key))
      if (tag.startsWith("pg:") && !declared.includes(tag))
        for (const { nestedTags } of enclosing) nestedTags.add(tag);
    return value;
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
    if (gap !== undefined) return this.#bypass(gap.error, query, `Queries of ${gap.table}`);
    this.#recordNeeds(query.reads, state);
    const results = this.#resultsOf(state, query);
    return results.getOrSet(
      query.key,
      (context) => this.#load(state, results, query, context),
      query.options,
    );
  }

  #recordNeeds(reads: readonly Read[], { coverage }: Pick<CatchUpState, "coverage">): void {
    for (const { table } of reads) this.neededTables.add(coverage.tables.get(table)!.catalog.name);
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
    for (const engine of this.#host.queryCaches) engine.beforeLoad?.();
    const { value, seen } = await this.#run(query, context);
    const alteration = alterationOf(value, results.serializer);
    const problem =
      alteration === undefined
        ? this.#addTags(state, query, seen, context, results)
        : {
            message: `${alteration}. Return plain data, such as the rows alone, or give the cache classes or a serializer that preserves it`,
          };
    if (problem === undefined) return value;
    this.#warnings.bypassed(problem, "Some queries");
    return context.skip(value);
  }

  async #run(
    { factory, reads }: Query,
    context: FactoryContext<unknown>,
  ): Promise<{ value: unknown; seen: Seen }> {
    const seen = new Seen(reads);
    this.factories.running.set(context, seen);
    try {
      return { value: await factory(context), seen };
    } finally {
      this.factories.running.delete(context);
    }
  }

  /** Returns why the result can't be stored, if it has read a table whose changes may be missed. */
  #addTags(
    state: CatchUpState,
    query: Query,
    seen: Seen,
    context: FactoryContext<unknown>,
    { defaultTagCount }: QueryResults,
  ): Refusal | undefined {
    const { coverage, tags } = state;
    const reads = this.factories.complete(query.reads, seen, state);
    if ("message" in reads) {
      if (reads.table !== undefined) this.#installer?.requestForFactory(reads.table);
      return reads;
    }
    const gap = coverage.gapIn(reads);
    if (gap !== undefined) {
      this.#installer?.requestForFactory(gap.table);
      return gap.error;
    }
    this.#recordNeeds(reads, state);
    const extra = [...seen.nestedTags];
    const isExtended = reads.length + extra.length > query.reads.length;
    const ownCount = isExtended ? ((context as Partial<FactoryCall<unknown>>).tagCount ?? 0) : 0;
    const otherCount = defaultTagCount + (query.options.tags?.length ?? 0) + ownCount + extra.length;
    const all = extra.concat(coverage.tagsOf(reads, tags, otherCount));
    if (isExtended && all.length - extra.length + otherCount > tagsMax)
      return { message: "a result depends on too many tables and tags, including those of its nested calls" };
    for (const tag of all) context.tags(tag);
    return undefined;
  }

  #bypass(why: RingcacheError, query: Query, subject?: string): Promise<unknown> {
    const { key, options } = query;
    const uncached = this.#resultsOf(why, query);
    if (why.code === "CLOSED") throw why;
    this.#warnings.bypassed(why, subject);
    if (needsTriggers(why)) for (const read of query.reads) this.#installer?.requestForFactory(read.table);
    // Callers that share a load get serialized copies, so a value that serialization would alter isn't shared. Nor is a private one.
    const unaltered: Factory<unknown> = async (context) => {
      const { value, seen } = await this.#run(query, context);
      return (seen.refusal ?? alterationOf(value, uncached.serializer)) === undefined
        ? value
        : context.skip(value);
    };
    return uncached.bypass(key, unaltered, options, why);
  }
}

/** The `cacheHandler`: pages, route handlers, `fetch` and `unstable_cache`. Next.js creates one per request. */

import { ownString } from "../../base/own-string.ts";
import { RecentMap } from "../../base/recent-map.ts";
import { performanceTimeMs, systemRuntime } from "../../base/runtime.ts";
import { withTimeout } from "../shared/pending-writes.ts";
import { type Build, staleTag } from "./build.ts";
import { nextClockLagMs } from "./clock.ts";
import type { Store } from "./store.ts";
import type { CacheHandler, Durations, FoundValue, GetContext, SetContext, Stored } from "./types.ts";

const tagsHeader = "x-next-cache-tags";
const readsKept = 1_024;
/** How Next.js represents `revalidate: false`. */
const foreverSeconds = 0xfffffffe;

/** The fields of a page or data value that are read here. */
interface Value {
  readonly kind?: string;
  readonly headers?: Readonly<Record<string, unknown>>;
  readonly revalidate?: number;
}

interface StoredEntry extends Stored {
  /** When the load started. Absent: at `lastModified`. */
  readonly startedMs?: number;
}

export class ClusterCacheHandler implements CacheHandler {
  readonly #store: Store;
  readonly #build: Build;
  /** When each key was read. Its load starts then, so any later revalidation also applies to the loaded value. */
  readonly #readAtMs = new RecentMap<number>(readsKept);
  /** The request's `x-prerender-revalidate` header. */
  readonly #revalidationSecret: unknown;

  constructor(store: Store, build: Build, revalidationSecret: unknown) {
    this.#store = store;
    this.#build = build;
    this.#revalidationSecret = revalidationSecret;
  }

  async get(key: string, context: GetContext = {}): Promise<FoundValue | null> {
    const found = this.#store.isBuild
      ? await this.#getDuringBuild(key, context)
      : ((await this.#store.read(key, () => this.#get(key, context))) ??
        (await this.#getStandIn(key, context)));
    this.#readAtMs.set(ownString(key), systemRuntime.wallMs());
    return (found as FoundValue | undefined) ?? null;
  }

  async set(key: string, given: unknown, context: SetContext = {}): Promise<void> {
    // After a failed render, Next.js stores the stale page again.
    const pageTags = tagsOf(given).filter((tag) => tag !== staleTag);
    const value = pageTags.length > 0 ? withTags(given, pageTags) : given;
    const { cacheControl, fetchCache = false, tags = pageTags } = context;
    if (this.#store.isBuild) {
      if (fetchCache) await this.#build.filesOf?.("FETCH").set(key, value, context);
      return;
    }
    const lastModified = systemRuntime.wallMs();
    const startedMs = this.#readAtMs.get(key) ?? lastModified;
    this.#readAtMs.delete(key);
    const entry: StoredEntry = { value, lastModified, startedMs, ...(cacheControl && { cacheControl }) };
    await this.#store.write(key, async () => {
      await Promise.all([
        this.#store.set(await this.#storeKey(key, fetchCache), entry, tags, cacheControl?.expire),
        withTimeout(this.#markReplaced(key, value, context)),
        !fetchCache && this.#expireOtherVersions(key, startedMs),
      ]);
    });
  }

  revalidateTag(tags: string | readonly string[], durations?: Durations): Promise<void> {
    return this.#store.revalidate([tags].flat(), durations);
  }

  resetRequestCache(): void {}

  async #get(key: string, context: GetContext): Promise<Stored | undefined> {
    const { kind, tags = [], softTags = [] } = context;
    const shared = await this.#store.get<StoredEntry>(await this.#storeKey(key, kind === "FETCH"));
    const entry: StoredEntry | undefined = shared?.value ?? (await this.#getPrerendered(key, context));
    if (entry === undefined) return undefined;
    const { startedMs = entry.lastModified, ...stored } = entry;
    const found = { ...stored, lastModified: stored.lastModified - nextClockLagMs() };
    const allTags = [...tags, ...tagsOf(entry.value), ...(shared?.tags ?? [])];
    if (kind !== "FETCH") allTags.push(pageTag(key));
    const freshness = await this.#store.freshness(allTags, softTags, startedMs);
    if (freshness === "expired") return undefined;
    return freshness === "stale" || shared?.isStale ? this.#markStale(found, context) : found;
  }

  /** Ignores the data files of earlier builds: revalidations never update them. */
  async #getDuringBuild(key: string, context: GetContext): Promise<Stored | undefined> {
    const found = context.kind === "FETCH" ? await this.#build.get(key, context) : undefined;
    // The monotonic clock starts with the process.
    const processStartMs = systemRuntime.wallMs() - systemRuntime.monotonicMs();
    return found !== undefined && found.lastModified >= processStartMs ? found : undefined;
  }

  /** Reads the entry that `next build` prerendered, unless it has been replaced. */
  async #getPrerendered(key: string, context: GetContext): Promise<StoredEntry | undefined> {
    const found = await this.#build.get(key, context);
    if (found === undefined || this.#build.isReplaced(key)) return undefined;
    const startedMs = Math.min(found.lastModified, await this.#build.startMs);
    const manifest = await this.#store.manifest();
    const freshness = await manifest.freshness([await this.#prerenderedTag(key)], startedMs);
    return freshness === "fresh" ? { ...found, startedMs } : undefined;
  }

  /** Where a miss would become a 404, serves the prerendered page while Next.js renders a new one. */
  async #getStandIn(key: string, context: GetContext): Promise<Stored | undefined> {
    const found = (await this.#build.needsHit(key, context))
      ? await this.#build.get(key, context)
      : undefined;
    return found && this.#markStale(found, context);
  }

  /** `res.revalidate` only stores a new page, which alone wouldn't affect other builds or a render in progress. */
  async #expireOtherVersions(key: string, startedMs: number): Promise<void> {
    const secret = this.#revalidationSecret;
    if (secret !== undefined && secret === (await this.#build.manifest).previewModeId)
      await this.#store.revalidate([pageTag(key)], { expire: 0 }, startedMs - 1);
  }

  /** Marks the prerendered entry as replaced, so that it doesn't come back when its replacement is evicted. */
  async #markReplaced(key: string, value: unknown, context: SetContext): Promise<void> {
    // `getStaticProps` can replace a page by a redirect, or by null for "not found".
    const { kind = "PAGES" }: Value = Object(value);
    if (!(await this.#build.has(key, { ...context, kind: kind === "REDIRECT" ? "PAGES" : kind }))) return;
    await this.#build.markReplaced(key);
    const manifest = await this.#store.manifest();
    await manifest.revalidate(await this.#prerenderedTag(key), systemRuntime.wallMs(), 0);
  }

  /** Makes Next.js serve the entry and refresh it in the background. */
  #markStale(entry: Stored, context: GetContext): Stored {
    const { kind, revalidate }: Value = Object(entry.value);
    if (context.kind === "FETCH") {
      const ageSeconds = (context.revalidate || revalidate || foreverSeconds) + 60;
      return { ...entry, lastModified: performanceTimeMs() - ageSeconds * 1_000 };
    }
    if (this.#build.supportsStaleTag && (kind === "APP_PAGE" || kind === "APP_ROUTE")) {
      return { ...entry, value: withTags(entry.value, [...tagsOf(entry.value), staleTag]) };
    }
    // With this fallback, Next.js 16 renders the page again before it responds, not in the background.
    return { ...entry, lastModified: -1 };
  }

  /** Pages refer to the assets of their build. Data is shared between builds. */
  async #storeKey(key: string, isData: boolean): Promise<string> {
    return isData ? `data:${key}` : `page:${(await this.#build.identity).id}:${key}`;
  }

  async #prerenderedTag(key: string): Promise<string> {
    return `_ringcache_prerendered:${(await this.#build.identity).id}:${key}`;
  }
}

/** A tag that a page has in every build. */
function pageTag(key: string): string {
  return `_ringcache_page:${key}`;
}

function tagsOf(page: unknown): string[] {
  const { headers }: Value = Object(page);
  const tags = headers?.[tagsHeader];
  return typeof tags === "string" && tags !== "" ? tags.split(",") : [];
}

function withTags(page: unknown, tags: readonly string[]): Value {
  const value: Value = Object(page);
  return { ...value, headers: { ...value.headers, [tagsHeader]: tags.join(",") } };
}

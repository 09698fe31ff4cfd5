/**
 * The application's build output, and the only file that uses internal modules of Next.js. A custom handler replaces the
 * reader of prerendered files, whose layout changes between releases, so the installed Next.js is asked to read them.
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { messageOf } from "../../base/errors.ts";
import { type BuildIdentity, identityOf } from "./build-identity.ts";
import type { CacheHandler, FoundValue, GetContext, HandlerContext } from "./types.ts";

/** Next.js is told that pages with this tag are stale: a handler has no other way to request a background render. */
export const staleTag = "_ringcache_stale";

const modules = "next/dist/server/lib/incremental-cache";

export class Build {
  readonly identity: Promise<BuildIdentity>;
  /** The file system cache of Next.js, for data. */
  readonly data: CacheHandler | undefined;
  readonly supportsStaleTag: boolean = false;
  readonly #pages: CacheHandler | undefined;
  readonly #markerFolder: string;
  readonly #mayWrite: boolean;

  constructor(handlerContext: HandlerContext) {
    const { dev, flushToDisk = false, fs, serverDistDir = "" } = handlerContext;
    this.#markerFolder = resolve(serverDistDir, "ringcache-replaced");
    this.#mayWrite = flushToDisk;
    this.identity = identityOf(handlerContext);
    if (dev || fs === undefined) return;
    try {
      const load = createRequire(resolve(serverDistDir, "index.js"));
      const FileSystemCache: new (context: object) => CacheHandler = load(
        `${modules}/file-system-cache.js`,
      ).default;
      const context = { fs, serverDistDir, revalidatedTags: [] };
      // Without `flushToDisk`, FileSystemCache reads no fetch data. With it, it copies each page that it reads.
      this.data = new FileSystemCache({ ...context, flushToDisk: true });
      this.#pages = new FileSystemCache({ ...context, flushToDisk: false });
      const { areTagsStale, tagsManifest } = load(`${modules}/tags-manifest.external.js`);
      if (areTagsStale === undefined) return;
      tagsManifest.set(staleTag, { stale: Number.POSITIVE_INFINITY });
      this.supportsStaleTag = areTagsStale([staleTag], 0);
    } catch (error) {
      process.emitWarning(`ringcache/next may render prerendered pages again: ${messageOf(error)}`);
    }
  }

  /** Reads the page or data that `next build` stored under the key. */
  async get(key: string, context: GetContext): Promise<FoundValue | undefined> {
    const files = context.kind === "FETCH" ? this.data : this.#pages;
    // Given new tags, Next.js would rewrite the file with the current time.
    return (await files?.get(key, { ...context, tags: [] })) ?? undefined;
  }

  /** Records on disk that a prerendered file is outdated, so that it stays hidden after a restart of the cluster. */
  async markReplaced(key: string): Promise<void> {
    // On a read-only file system, the replacement is recorded only in the cluster.
    if (this.#mayWrite) await mkdir(this.#markerPath(key), { recursive: true }).catch(() => {});
  }

  isReplaced(key: string): boolean {
    return existsSync(this.#markerPath(key));
  }

  #markerPath(key: string): string {
    return resolve(this.#markerFolder, createHash("sha256").update(key).digest("hex"));
  }
}

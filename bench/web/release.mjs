/** Loads ringcache from a built checkout, which may be an earlier release. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** @type {(release: string, file: string) => Promise<Record<string, Function>>} */
export function importFrom(release, file) {
  return import(pathToFileURL(join(release, "dist", file)).href);
}

/** @type {(release: string, coordination: string, options?: object) => Promise<import("../../dist/index.js").Cache>} */
export async function openCache(release, coordination, options = {}) {
  const { sharedCache } = await importFrom(release, "index.js");
  const cache = sharedCache({ coordination, ...options });
  await cache.bindToProcess();
  return cache;
}

import { fileURLToPath } from "node:url";

const file = (name) => fileURLToPath(new URL(name, import.meta.url));
export default {
  cacheComponents: true,
  partialPrefetching: true,
  cacheHandler: file("cache-handler.mjs"),
  cacheHandlers: { default: file("use-cache-handler.mjs"), remote: file("use-cache-handler.mjs") },
  cacheMaxMemorySize: 0,
  // One page at a time, so that the origin's request counts are deterministic.
  experimental: { cpus: 1, staticGenerationMaxConcurrency: 1 },
};

// The test copies this module from docs/guides/nextjs.md.
import recipe from "./recipe.config.mjs";

export default {
  ...recipe,
  cacheComponents: true,
  partialPrefetching: true,
  // One page at a time, so that the origin's request counts are deterministic.
  experimental: { cpus: 1, staticGenerationMaxConcurrency: 1 },
};

/** Generates `docs/reference/adapter-api.md` from the adapters' built type declarations. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { withoutInternals } from "../../scripts/bundle/public-api.mjs";
import { chapterOf, declarationOf, onOneLine } from "./api-page.ts";

/** For each entry point, the declarations that applications use, by module. `new` selects only a class's constructor. */
export const entryPoints: Readonly<Record<string, Record<string, string[]>>> = {
  postgres: {
    "adapters/postgres": ["queryCache", "QueryCacheOptions"],
    "query-cache/engine/query-cache": ["QueryCache", "QueryOptions"],
    "telemetry/metrics/query-metrics": ["QueryCacheStatus"],
    "telemetry/metrics/statement-status": ["StatementStatus"],
  },
  store: {
    "adapters/store": ["backedCache"],
    "adapters/postgres-table/postgres-table": ["postgresTable", "PostgresTableOptions"],
    "adapters/postgres-table/versions": ["versionsSql"],
    "library/backed/options": ["BackedCacheOptions", "UnsavedChange"],
    "library/backed/backed-cache": ["BackedCache"],
    "library/backed/dropping": ["ForgetOptions"],
    "reports/report": ["BackedCacheStatus"],
  },
  session: { "adapters/session": ["new RingcacheSessionStore", "SessionStoreOptions"] },
  "rate-limit": {
    "adapters/rate-limit/express": ["expressStore"],
    "adapters/rate-limit/fastify": ["fastifyStore"],
    "adapters/rate-limit/settings": ["RateLimitStoreOptions"],
    "adapters/rate-limit/throttler": ["throttlerStorage", "ThrottlerStorageOptions"],
  },
  keyv: { "adapters/keyv": ["new KeyvRingcache", "KeyvRingcacheOptions"] },
  next: { "adapters/next": ["nextCaches", "NextCaches"], "adapters/shared/lazy-cache": ["AdapterOptions"] },
  unstorage: { "adapters/unstorage": ["ringcacheDriver", "RingcacheDriverOptions"] },
  undici: { "adapters/undici": ["new UndiciRingcache"] },
  testing: { testing: ["createTestCache", "TestCacheOptions", "TestCache"] },
};

function sectionOf(name: string, source: string): string[] {
  if (name.startsWith("new "))
    return [`### ${name.slice(4)}`, "", `\`${name}${onOneLine(/constructor(.*);/.exec(source)![1]!)}\``, ""];
  const [heading, ...lines] = chapterOf(declarationOf(name, source));
  return [`#${heading}`, ...lines];
}

/** `root` is the project folder, which must be built. */
export function adapterChapters(root: string): string[] {
  return Object.entries(entryPoints).flatMap(([entryPoint, modules]) => [
    `## ringcache/${entryPoint}`,
    "",
    ...Object.entries(modules).flatMap(([module, names]) => {
      const source = withoutInternals(readFileSync(join(root, "build", `${module}.d.ts`), "utf8"));
      return names.flatMap((name) => sectionOf(name, source));
    }),
  ]);
}

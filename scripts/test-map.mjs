// @ts-check
/** Which suites `npm run test:changed` runs for which paths. Both are prefixes, and all entries that match apply. */

/** @type {(folder: string, ...names: string[]) => string[]} */
const inTests = (folder, ...names) => names.map((name) => `tests/${folder}/${name}`);

export const everything = ["src/", "tests/"];
const simulation = "tests/simulation/";
const releases = ["tests/compatibility/", "tests/upgrade/"];
const failover = [simulation, "tests/folder/", ...inTests("chaos", "failover", "processes", "handoff")];
const persistence = [
  ...[
    "src/cache/",
    simulation,
    "tests/compatibility/",
    ...inTests("applications", "file-watchers", "job-process", "worker-pool"),
  ],
  ...inTests("chaos", "blackout", "disk", "power"),
  ...inTests("integration", "backup", "persistence", "recovery", "restore", "volatile-entries"),
  ...inTests("upgrade", "disks", "fixtures", "pool"),
];
const memory = ["tests/upgrade/memory", ...inTests("integration", "memory", "no-evict", "overload")];
const security = ["tests/security/", ...inTests("integration", "protected-mode", "sign-out", "users")];
const tls = inTests("integration", "tls", "peer-tls", "rotation", "secrets");
const monitoring = inTests("integration", "log", "metrics", "status", "traces", "warnings");
const packaging = ["tests/package", "tests/start", "tests/install/", "tests/integration/bundlers"];
const houseRules = ["tests/tidy", "tests/reference-pages", "tests/public-api"];
const pages = [...houseRules, "tests/site", "tests/integration/documentation"];
const runbooks = inTests("integration", "runbooks", "recovery-runbooks", "new-store");
const queryCache = [
  "tests/applications/query-recipes",
  "tests/query-cache/",
  "tests/upgrade/query-cache",
  "tests/deploy/postgres-example",
  "tests/deploy/application",
];
const runner = ["tests/test-"];

/** @type {Record<string, string[]>} */
export const suitesByPath = {
  "src/adapters/": [
    ...["src/adapters/", "tests/adapters/", "tests/next/"],
    ...inTests("applications", "deployments", "recipes", "session"),
  ],
  "src/adapters/postgres": queryCache,
  "src/base/": everything,
  "src/cache/": ["src/", ...failover, ...releases, "tests/integration/soak"],
  "src/cache/exports/": persistence,
  "src/cache/host/": memory,
  "src/cache/keyspace/": ["tests/redis/"],
  "src/cache/near/": ["tests/chaos/near", "tests/applications/shared-cache"],
  "src/cache/operations/": ["tests/redis/", ...inTests("applications", "loads", "nested-loads")],
  "src/cache/partition/": memory,
  "src/cache/persistence/": persistence,
  "src/cache/reports/": [...monitoring, "tests/browser/", "tests/integration/rolling"],
  "src/cache/routing/": [...inTests("integration", "broken-links", "overload"), "tests/redis/routed-reads"],
  "src/cache/sync/": persistence,
  "src/cache/transactions/": ["tests/edges/atomic", "tests/redis/"],
  "src/cache/watches/": inTests("redis", "notifications", "pushes", "tracking"),
  "src/cli/": [
    ...["src/cli/", ...houseRules, "tests/dev", "tests/start", "tests/folder/", "tests/compatibility/"],
    ...[
      "tests/integration/",
      "tests/deploy/",
      "tests/redis/migration",
      ...inTests("edges", "process", "start"),
    ],
  ],
  "src/config/": everything,
  "src/coordination/": [
    ...["src/coordination/", "src/ring/", "tests/contract/", "tests/upgrade/coordination"],
    ...inTests("chaos", "blackout", "failover", "local-proxy", "store"),
    ...inTests("integration", "move-store", "new-store", "store-"),
  ],
  "src/coordination/folder/": ["tests/folder/", "tests/chaos/folder", "tests/compatibility/"],
  "src/coordination/nats/": ["tests/integration/nats-"],
  "src/coordination/postgres/": [
    ...queryCache,
    "tests/integration/postgres-",
    "tests/chaos/postgres",
    "tests/upgrade/publications",
  ],
  "src/dashboard/": ["src/dashboard/", "tests/browser/"],
  "src/disk/": ["src/disk/", ...persistence, "tests/contract/disk", "tests/fuzz/disk"],
  "src/http/": [
    ...[
      "src/http/",
      ...security,
      "tests/openapi/",
      "tests/edges/http",
      "tests/compatibility/",
      "tests/browser/",
    ],
    ...inTests("integration", "drain", "http-", "slow-readers", "walkthrough"),
  ],
  "src/index.ts": ["src/index", ...packaging, ...houseRules, "tests/compatibility/"],
  "src/input/": ["src/", ...inTests("integration", "env-file", "refusals")],
  "src/library/": [
    ...queryCache,
    ...["src/library/", "src/adapters/", "src/testing", ...houseRules, simulation, "tests/applications/"],
    ...[
      "tests/adapters/",
      "tests/compatibility/",
      "tests/folder/",
      ...inTests("chaos", "deployments", "near", "replaced-fleet"),
    ],
    ...inTests("integration", "clients", "documentation", "library"),
    ...inTests("upgrade", "pool", "rate-limits", "shared-cache"),
  ],
  "src/library/thread/": [...packaging, "tests/next/"],
  "src/net/": [
    "src/",
    ...tls,
    "tests/edges/",
    ...inTests("integration", "descriptors", "overload", "slow-readers"),
  ],
  "src/peers/": [
    ...["src/peers/", "src/ring/", "src/cache/", ...failover, ...releases, ...tls],
    ...inTests("chaos", "addresses", "network"),
    ...inTests("integration", "broken-links", "overload", "stranger"),
  ],
  "src/redis/": [
    ...[
      "src/redis/",
      ...houseRules,
      ...security,
      simulation,
      "tests/redis/",
      "tests/fuzz/redis",
      "tests/compatibility/",
    ],
    ...["tests/applications/redis-", "tests/chaos/pubsub", ...inTests("edges", "atomic", "redis")],
    ...inTests("upgrade", "operations", "pubsub", "scripts"),
  ],
  "src/ring/": [
    ...["src/", ...failover, ...releases, "tests/chaos/"],
    ...inTests(
      "applications",
      "blocked-reload",
      "job-process",
      "lifecycle",
      "shared-cache",
      "stopping",
      "worker-pool",
    ),
    ...inTests("integration", "clients", "drain", "failure", "move-store", "new-store", "paused-node"),
    ...inTests("integration", "recovery", "refusals", "replica-placement", "rolling", "store-"),
  ],
  "src/storage/": [
    "src/storage/",
    "src/cache/",
    "tests/storage/",
    simulation,
    ...memory,
    "tests/compatibility/",
  ],
  "src/telemetry/": [
    "src/telemetry/",
    ...houseRules,
    ...monitoring,
    "tests/deploy/",
    "tests/compatibility/surface",
  ],
  "src/testing.ts": ["src/testing", "src/adapters/", ...packaging],
  "src/users/": ["src/users/", ...security, "tests/browser/login", "tests/compatibility/"],

  "README.md": [...pages, "tests/install/", "tests/integration/walkthrough"],
  "CHANGELOG.md": pages,
  "CODE_OF_CONDUCT.md": pages,
  "CONTRIBUTING.md": pages,
  "SECURITY.md": pages,
  "docs/": [
    ...pages,
    ...runbooks,
    "tests/redis/documentation",
    "tests/security/documentation",
    "tests/deploy/",
  ],
  "docs/http.md": ["src/http/documentation", "tests/compatibility/surface"],
  "docs/nats.md": inTests("integration", "nats-refusals", "rotation"),
  "docs/postgres.md": inTests("integration", "postgres-refusals", "rotation"),
  "docs/upgrades.md": ["tests/applications/deployments"],
  "docs/recipes.md": ["tests/recipe-coverage", "tests/applications/", "tests/next/"],
  "docs/query-cache.md": [
    "tests/recipe-coverage",
    "tests/applications/query-recipes",
    "tests/query-cache/schema-tools",
  ],
  "docs/query-results.md": ["tests/recipe-coverage", "tests/applications/query-recipes"],
  "docs/tutorial.md": ["tests/applications/tutorial", "tests/browser/shop"],
  "site/": ["tests/site"],
  "examples/": [
    ...pages,
    "tests/applications/tutorial",
    "tests/browser/shop",
    "tests/deploy/application",
    "tests/deploy/postgres-example",
  ],
  "deploy/": ["tests/deploy/", "tests/applications/deployments", "tests/integration/metrics"],
  "bench/": ["tests/integration/bench"],

  "package.json": everything,
  "package-lock.json": everything,
  "tsconfig.": packaging,
  "rolldown.config.mjs": packaging,
  LICENSE: ["tests/package"],
  "scripts/": runner,
  "scripts/bundle/": packaging,
  "scripts/bundle-simulator.mjs": [simulation],
  "scripts/revision.mjs": releases,
  "scripts/setup.mjs": packaging,
  "vitest.config.ts": runner,
  "tests/costs.json": runner,
  ".ci/": runner,
  ".github/": runner,
  ".gitignore": runner,
  "biome.json": houseRules,
  "renovate.json": [],
};

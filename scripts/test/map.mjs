// @ts-check
/**
 * Which suites `npm run test:changed` runs for which paths. Both are prefixes, except that a suite with a leading dot
 * is a suffix. All entries that match apply.
 */

/** @type {(file: string, suite: string) => boolean} */
export const isInSuite = (file, suite) =>
  suite.startsWith(".") ? file.endsWith(suite) : file.startsWith(suite);

/** @type {(folder: string, ...names: string[]) => string[]} */
export const inTests = (folder, ...names) => names.map((name) => `tests/${folder}/${name}`);

export const everything = ["src/", "tests/"];
const simulation = ["tests/simulation/", ".sim.test.ts"];
const releases = "tests/releases/";
const compatibility = "tests/releases/compatibility/";
const dashboard = ["tests/http/dashboard/", "tests/docs/shop"];
const folderClusters = inTests("coordination/folder", "cluster", "kill", "race");
const failover = [
  ...simulation,
  ...folderClusters,
  ...inTests("cluster/membership", "failover", "processes", "handoff"),
];
const persistence = [
  ...["src/node/", "tests/persistence/", ...simulation, compatibility],
  ...inTests("docs", "recipes/file-watchers", "recovery-runbooks"),
  ...inTests("library/lifecycle", "job-process", "worker-pool"),
  ...inTests("releases", "disks", "fixtures", "pool"),
];
const node = ["src/", ...failover, releases, "tests/cluster/membership/soak"];
const memory = inTests("cluster/limits", "container", "memory", "no-evict", "overload");
const security = "tests/security/";
const tls = inTests("security", "tls/", "credentials/rotation", "credentials/secrets");
const monitoring = ["tests/operations/monitoring/", "tests/cli/status"];
const reports = [...monitoring, ...dashboard, "tests/cluster/membership/rolling"];
const packaging = ["tests/package/"];
const houseRules = ["tests/repository/tidy", "tests/docs/reference-pages", "tests/package/public-api"];
const pages = [...houseRules, ...inTests("docs", "site", "manual", "limits", "benchmark-page", "examples")];
const runbooks = [...inTests("docs", "runbooks", "recovery-runbooks"), "tests/coordination/new-store"];
const tutorial = inTests("docs", "tutorial", "shop");
const applications = ["tests/library/", "tests/adapters/session", ...inTests("docs", "recipes/", "tutorial")];
const deployments = "tests/library/lifecycle/deployments";
const deployedExamples = inTests("operations/deploy", "application", "postgres-example");
const queryRecipes = inTests("docs/recipes", "query-recipes", "recipe-coverage");
const queryCache = ["tests/query-cache/", "tests/releases/query-", ...queryRecipes, ...deployedExamples];
const ownedState = [...inTests("docs", "counters", "recipes/owned-state"), "tests/cluster/state/"];
const runner = ["tests/repository/test-"];

/** @type {Record<string, string[]>} */
export const suitesByPath = {
  "src/adapters/": ["src/adapters/", "tests/adapters/", "tests/docs/recipes/recipes", deployments],
  "src/adapters/postgres.ts": queryCache,
  "src/adapters/store.ts": ["tests/library/backed/", "tests/docs/recipes/saving"],
  "src/adapters/postgres-table/": ["tests/library/backed/postgres-table", "tests/docs/recipes/saving"],
  "src/query-cache/": ["src/query-cache/", ...queryCache],
  "src/register/": [
    "tests/query-cache/register/",
    "tests/releases/query-cache",
    ...deployedExamples,
    ...packaging,
  ],
  "src/cli/args/": ["tests/query-cache/register/processes"],
  "src/base/": everything,
  "src/engine/": node,
  "src/node/": node,
  "src/node/backup/": persistence,
  "src/node/join-wait": ["tests/http/joining"],
  "src/node/hook-": ownedState,
  "src/node/memory/": memory,
  "src/engine/keyspace/": ["tests/redis/"],
  "src/node/near/": inTests("library", "near", "shared-cache"),
  "src/engine/operations/": ["tests/redis/", ...inTests("library", "loads", "nested-loads")],
  "src/node/partition/": memory,
  "src/node/persistence/": persistence,
  "src/node/measurements/": reports,
  "src/ring/readiness": reports,
  "src/node/partition-host/": [...memory, ...ownedState],
  "src/node/routing/": [
    ...inTests("cluster", "network/broken-links", "limits/overload"),
    ...inTests("redis", "routed-reads", "order"),
  ],
  "src/node/replication/": [...persistence, ...memory],
  "src/node/transactions/": ["tests/redis/"],
  "src/node/watches/": inTests("redis/pubsub", "notifications", "pushes", "tracking"),
  "src/cli/": [
    ...["src/cli/", "tests/cli/", "tests/cluster/", "tests/coordination/", "tests/operations/"],
    ...["tests/persistence/", security, compatibility, ...pages, ...runbooks, "tests/docs/walkthrough"],
    ...["tests/http/semantics", "tests/library/library", "tests/redis/migration", "tests/repository/bench"],
    ...inTests("package", "bundlers", "start"),
  ],
  "src/cli/node/hooks-module": ["tests/docs/recipes/owned-state"],
  "src/config/": everything,
  "src/coordination/": [
    ...["src/coordination/", "src/ring/", "tests/releases/coordination", "tests/cli/store-commands"],
    ...["tests/cluster/membership/failover", ...inTests("persistence", "blackout", "disk-contract")],
    ...inTests("coordination", "contract", "folder/contract", "postgres/contract"),
    ...inTests("coordination", "local-proxy", "move-store", "new-store", "store"),
  ],
  "src/coordination/folder/": ["tests/coordination/folder/", compatibility],
  "src/coordination/nats/": ["tests/coordination/nats/"],
  "src/coordination/postgres/": [
    "tests/coordination/postgres/",
    ...queryCache,
    "tests/releases/publications",
  ],
  "src/dashboard/": ["src/dashboard/", ...dashboard],
  "src/disk/": ["src/disk/", ...persistence],
  "src/http/": [
    ...["src/http/", "tests/http/", security, compatibility, "tests/cli/drain"],
    ...["tests/cluster/network/slow-readers", ...inTests("docs", "shop", "walkthrough")],
  ],
  "src/index.ts": ["src/index", ...packaging, ...houseRules, compatibility],
  "src/input/": ["src/", ...inTests("cli", "env-file", "refusals")],
  "src/library/": [
    ...[
      "src/library/",
      "src/adapters/",
      "src/query-cache/",
      "src/testing",
      ...applications,
      ...queryCache,
      ...pages,
    ],
    ...[...simulation, ...folderClusters, compatibility, ...inTests("adapters", "other-majors", "released")],
    ...inTests("cluster/membership", "clients", "deployments", "replaced-fleet"),
    ...inTests("releases", "pool", "library"),
    "tests/cluster/limits/container",
  ],
  "src/library/thread/": [...packaging, "tests/adapters/next/"],
  "src/process/": ["src/process/", ...applications, ...ownedState],
  "src/net/": [
    ...["src/", ...tls, ".edges.ts"],
    ...inTests("cluster", "limits/descriptors", "limits/overload", "network/slow-readers"),
  ],
  "src/peers/": [
    ...["src/peers/", "src/ring/", "src/node/", ...failover, releases, ...tls],
    ...inTests("cluster", "network/", "limits/overload"),
  ],
  "src/redis/": [
    ...[
      "src/redis/",
      "tests/redis/",
      "tests/http/joining",
      ...houseRules,
      security,
      ...simulation,
      compatibility,
    ],
    ...["tests/library/redis-url", "tests/docs/recipes/redis-libraries"],
    "tests/releases/redis",
  ],
  "src/reports/": ["src/", releases, ...reports],
  "src/ring/": [
    ...["src/", "tests/cluster/membership/", ...failover, releases, ".chaos.ts", "tests/support/chaos/"],
    ...["tests/library/shared-cache", "tests/persistence/recovery", "tests/docs/recovery-runbooks"],
    ...inTests("cli", "drain", "refusals", "store-commands"),
    ...inTests(
      "coordination",
      "first-start",
      "move-store",
      "new-store",
      "store-loss",
      "store-shutdown",
      "tokens",
    ),
    ...inTests("library/lifecycle", "blocked-reload", "job-process", "lifecycle", "stopping", "worker-pool"),
    "tests/library/lifecycle/threads",
    ...ownedState,
  ],
  "src/storage/": [
    "src/storage/",
    "src/engine/",
    "src/node/",
    "tests/storage/",
    ...simulation,
    ...memory,
    compatibility,
  ],
  "src/telemetry/": [
    ...["src/telemetry/", ...houseRules, ...monitoring],
    ...["tests/operations/deploy/", `${compatibility}surface`],
  ],
  "src/testing.ts": ["src/testing", "src/adapters/", ...packaging],
  "src/users/": ["src/users/", security, "tests/http/dashboard/login", compatibility],

  "README.md": [...pages, ...queryRecipes, ...inTests("docs", "runbooks", "walkthrough")],
  "CHANGELOG.md": pages,
  "CODE_OF_CONDUCT.md": pages,
  "CONTRIBUTING.md": pages,
  "SECURITY.md": pages,
  "docs/": [
    ...pages,
    ...runbooks,
    "tests/redis/documentation",
    "tests/security/documentation",
    "tests/operations/deploy/",
  ],
  "docs/reference/http.md": ["src/http/documentation", `${compatibility}surface`],
  "docs/reference/nats.md": ["tests/coordination/nats/refusals", "tests/security/credentials/rotation"],
  "docs/reference/postgres.md": [
    "tests/coordination/postgres/refusals",
    "tests/security/credentials/rotation",
  ],
  "docs/reference/register.md": ["tests/query-cache/register/loaders"],
  "docs/explanation/how-it-works.md": ["tests/docs/how-it-works"],
  "docs/operations/upgrading.md": [deployments],
  "docs/guides/": [...applications, "tests/package/install", "tests/adapters/next/"],
  "docs/guides/queries.md": [...queryRecipes, "tests/query-cache/schema-tools"],
  "docs/guides/query-results.md": queryRecipes,
  "docs/start/tutorial.md": tutorial,
  "site/": pages,
  "bench/results.json": ["tests/docs/benchmark-page"],
  "examples/": [...pages, ...tutorial, ...deployedExamples],
  "examples/counters/": ["tests/docs/counters"],
  "deploy/": [...inTests("operations", "deploy/", "monitoring/metrics", "monitoring/operator"), deployments],
  "bench/": ["tests/repository/bench", "tests/repository/feature-cases"],

  "package.json": everything,
  "package-lock.json": everything,
  "tsconfig.": packaging,
  "rolldown.config.mjs": packaging,
  LICENSE: ["tests/package/package"],
  "scripts/": runner,
  "scripts/bundle/": packaging,
  "scripts/bundle-simulator.mjs": simulation,
  "scripts/revision.mjs": [releases],
  "scripts/setup.mjs": packaging,
  "vitest.config.ts": runner,
  "tests/costs.json": runner,
  "tests/support/fuzz/": ["tests/persistence/disk-files", "tests/redis/redis-requests"],
  "tests/support/projects/": [...applications, "tests/query-cache/"],
  ".ci/": runner,
  ".github/": runner,
  ".gitignore": runner,
  "biome.json": houseRules,
  "renovate.json": [],
};

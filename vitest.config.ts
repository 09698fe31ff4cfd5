/** The projects of the test tiers. `scripts/test/tiers.mjs` says which tier runs which, and in what order. */
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { configDefaults, defineConfig, type Plugin, type TestUserConfig } from "vitest/config";
import { bundleSimulator } from "./scripts/bundle-simulator.mjs";

/** Split between the tiers by `casesOfTier`. */
const sampled = ["tests/simulation/worlds/{cluster,transaction-world}.test.ts"];
const longSimulations = [
  "tests/simulation/worlds/{backed-world,deployment-world,disk-world}.test.ts",
  "tests/cluster/membership/large.sim.test.ts",
  "tests/cluster/limits/memory-limits.sim.test.ts",
  "tests/simulation/mutants/mutants.test.ts",
  "tests/coordination/outage.sim.test.ts",
];
/** Run in both tiers: `npm test` skips those whose program is missing. */
const withOptionalPrograms = [
  "src/{cli/main,cli/run,http/handlers/entries,peers/tls,net/tls/certificates}.test.ts",
];
/** Run one at a time: PM2 keeps its default timeouts of about a second, and fifty nodes or an overload need the cores. */
const exclusive = [
  "tests/cluster/limits/overload.test.ts",
  "tests/library/lifecycle/deployments.test.ts",
  "tests/library/lifecycle/early-reload.test.ts",
  "tests/http/dashboard/many-nodes.test.ts",
];
/** Unit tests that take over three seconds of CPU time or wait for long, and are left to the full tier. */
const slowUnits = [
  "src/adapters/{host-cache,unstorage}.test.ts",
  "src/adapters/rate-limit/{express,fastify}.test.ts",
  "src/adapters/session/{lifetimes,logout,memory,messages}.test.ts",
  "src/node/{memory/counter-share,partition/exempt-share,persistence/persistence,routing/lane}.test.ts",
  "src/engine/operations/types/{hashes,large,lists}.test.ts",
  "src/cli/client/attic-merge.test.ts",
  "src/http/{routes,server}.test.ts",
  "src/library/{requests/circuit-breaker,clear,loads/loading,methods,node-id,shared-cache,values,watching}.test.ts",
  "src/library/{loads/takeover,versions}.test.ts",
  "src/library/{near/near-admission,near/transparency,pool/start-worker}.test.ts",
  "src/peers/{carrier,peers}.test.ts",
  "src/redis/commands/{data/chunked/replacement,data/collections,data/round-trips,pubsub/backplane}.test.ts",
  "src/redis/execution/{isolation,isolation-limits}.test.ts",
  "src/redis/scripting/{forwarding,irreversible,long-scripts,read-ahead,rollback,scripting,time,timeout}.test.ts",
  "src/redis/server/{backlog,connection,departed-clients,fast-commands}.test.ts",
  "src/ring/{placement/shares,recovery/map-restorer}.test.ts",
  "src/users/users.test.ts",
];
/** Unit tests that need their own process: an earlier file could use up a once-per-process warning, or emit a late one. */
const warningObservers = [
  "src/adapters/{keyv-differential,undici,undici-differential}.test.ts",
  "src/{node/memory/share-warnings,index,telemetry/default-log}.test.ts",
];
/** For the extended tier. They run one at a time, because frameworks keep their default timeouts too. */
const otherEcosystems = [
  "tests/redis/clients/{frameworks,go,java,python,rust}.test.ts",
  "tests/adapters/next/next-15.test.ts",
  "tests/adapters/frameworks/*.test.ts",
  "tests/library/bun-deno.test.ts",
  "tests/library/backed/table-other-servers.test.ts",
  "tests/query-cache/attach/other-servers.test.ts",
  "tests/operations/deploy/kubernetes.test.ts",
];
/** The quick tier's files outside `src`. They need nothing but git and Node. Any other file there joins the full tier. */
const standalone = [
  ...sampled,
  "tests/cli/dev.test.ts",
  "tests/library/fake-timers.test.ts",
  "tests/package/{package,public-api}.test.ts",
  "tests/simulation/mutants/edits.test.ts",
  "tests/docs/recipes/recipe-coverage.test.ts",
  "tests/docs/{benchmark-page,limits,manual,reference-pages,site}.test.ts",
  "tests/repository/{every-call,feature-cases,test-*,tidy}.test.ts",
  "tests/releases/compatibility/*.test.ts",
  "tests/persistence/disk-files.test.ts",
  "tests/redis/redis-requests.test.ts",
  "tests/support/chaos/judge.test.ts",
  "tests/persistence/disk-contract.test.ts",
  "tests/coordination/folder/{contract,kill}.test.ts",
];

function nativeSimulator(): Plugin {
  let bundle: Promise<string> | undefined;
  return {
    name: "native-simulator",
    enforce: "pre",
    resolveId(id) {
      if (!id.endsWith("/simulator.ts")) return undefined;
      bundle ??= bundleSimulator("simulator");
      return bundle;
    },
  };
}

/**
 * Replaces the sources with the modules in `build`, which Node runs natively. Vitest's module runner would transform each
 * one, and turn every use of an import into a getter call. Only `scripts/test/main.mjs` enables this, because it builds first.
 */
function compiledSources(): Plugin {
  const [sources, modules] = ["src/", "build/"].map((name) => fileURLToPath(new URL(name, import.meta.url)));
  return {
    name: "compiled-sources",
    enforce: "pre",
    resolveId(id, importer = "") {
      const file = resolve(dirname(importer), id);
      if (!id.startsWith(".") || !file.startsWith(sources!) || !/(?<!\.test)\.ts$/.test(file))
        return undefined;
      return modules + file.slice(sources!.length).replace(/\.ts$/, ".js");
    },
  };
}

function project(name: string, include: string[], { exclude = [], ...options }: TestUserConfig = {}) {
  return {
    extends: true as const,
    test: { name, include, exclude: [...configDefaults.exclude, ...exclude], ...options },
  };
}

export default defineConfig({
  plugins: [nativeSimulator(), ...(process.env.TEST_BUILT ? [compiledSources()] : [])],
  test: {
    maxConcurrency: 2,
    // Deadlines detect a hang. They are far above what a busy machine needs.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000 } },
    setupFiles: ["tests/support/cpu-time.ts", "tests/support/seed.ts"],
    // The query cache's mutants replace its exports, which Node's own modules don't allow.
    server: {
      deps: {
        external: [/\.artefacts\/simulation\//, /\/build\/(?!query-cache\/|adapters\/postgres\.js).*\.js$/],
      },
    },
    projects: [
      // Files share a process, because starting one costs more than most of them: tests must clean up.
      project("unit", ["src/**/*.test.ts"], {
        exclude: [...withOptionalPrograms, ...slowUnits, ...warningObservers],
        isolate: false,
      }),
      project("standalone", [...standalone, ...warningObservers], { env: { TEST_SAMPLE: "1" } }),
      project("optional", withOptionalPrograms),
      // At the lowest priority, a test may get almost no CPU time until the other projects have finished.
      project("simulation", [...sampled, ...longSimulations], { isolate: false, testTimeout: 5_400_000 }),
      project("system", ["tests/**/*.test.ts", ...slowUnits], {
        exclude: [
          ...standalone,
          ...longSimulations,
          ...withOptionalPrograms,
          ...exclusive,
          ...otherEcosystems,
        ],
      }),
      project("exclusive", exclusive),
      project("scenarios", ["tests/**/*.{chaos,upgrade}.ts"]),
      project("edges", ["tests/**/*.edges.ts"]),
      project("ecosystems", otherEcosystems),
    ],
  },
});

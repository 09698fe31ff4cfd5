/** The projects of both test tiers. `scripts/test.mjs` says which tier runs which, and in what order. */
import { configDefaults, defineConfig, type Plugin, type TestUserConfig } from "vitest/config";
import { bundleSimulator } from "./scripts/bundle-simulator.mjs";

/** Split between the tiers by `casesOfTier`. */
const sampled = ["tests/simulation/{cluster,mutants,transaction-world}.test.ts"];
const longSimulations = ["tests/simulation/{large,outage,disk-world}.test.ts"];
/** Run in both tiers: `npm test` skips those whose program is missing. */
const withOptionalPrograms = [
  "src/{cli/main,cli/run,http/handlers/entries,peers/tls,net/tls/certificates}.test.ts",
  "tests/integration/walkthrough.test.ts",
];
/** Run one at a time: frameworks keep their default timeouts of about a second, as does PM2, and fifty nodes need a whole core. */
const exclusive = [
  "tests/applications/deployments.test.ts",
  "tests/redis/frameworks.test.ts",
  "tests/browser/many-nodes.test.ts",
];
const withNodeOnly = [
  "tests/*.test.ts",
  "tests/{compatibility,folder,fuzz,simulation,storage}/*.test.ts",
  "tests/{chaos/judge,contract/disk,contract/folder}.test.ts",
];

function nativeSimulator(): Plugin {
  let bundle: Promise<string> | undefined;
  return {
    name: "native-simulator",
    enforce: "pre",
    resolveId(id) {
      if (id !== "./simulator.ts") return undefined;
      bundle ??= bundleSimulator("simulator");
      return bundle;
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
  plugins: [nativeSimulator()],
  test: {
    maxConcurrency: 2,
    // Deadlines detect a hang. They are far above what a busy machine needs.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000 } },
    setupFiles: ["tests/support/seed.ts"],
    server: { deps: { external: [/\.artefacts\/simulation\//] } },
    projects: [
      // Files share a process, because starting one costs more than most of them: tests must clean up.
      project("unit", ["src/**/*.test.ts"], { exclude: withOptionalPrograms, isolate: false }),
      project("standalone", withNodeOnly, { exclude: longSimulations, env: { TEST_SAMPLE: "1" } }),
      project("optional", withOptionalPrograms),
      // At the lowest priority, a test may get almost no CPU time until the other projects have finished.
      project("simulation", [...sampled, ...longSimulations], { isolate: false, testTimeout: 5_400_000 }),
      project("system", ["tests/**/*.test.ts"], {
        exclude: [...withNodeOnly, ...withOptionalPrograms, ...exclusive],
      }),
      project("exclusive", exclusive),
      project("scenarios", ["tests/chaos/*.chaos.ts", "tests/upgrade/*.upgrade.ts"]),
      project("edges", ["tests/edges/*.edges.ts"]),
    ],
  },
});

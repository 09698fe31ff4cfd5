/** Test files that import an application's cache module and never close it, beside a development server. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { filesOf, recipe } from "../../support/recipes.ts";
import { SharedProcess } from "../../support/shared-process.ts";

let tools: string;
beforeAll(() => {
  tools = installDevelopmentTools("test-runners");
}, 600_000);

const entries = 200;
const programs: Record<string, string[]> = {
  jest: ["node_modules/jest/bin/jest.js", "--cacheDirectory=node_modules/.jest"],
  vitest: ["node_modules/vitest/vitest.mjs", "run", "--globals"],
};

async function runTests(project: string, command: string): Promise<void> {
  const [runner, ...flags] = command.split(" ");
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...programs[runner!]!, ...flags], {
    cwd: project,
    env: { PATH: process.env.PATH },
    timeout: 150_000,
  });
  expect(stdout + stderr).not.toMatch(/Warning|did not exit|torn down|Cannot log|open handle/);
}

async function startServer(project: string, options: object = {}): Promise<SharedProcess> {
  const server = new SharedProcess({ coordination: join(project, ".ringcache"), ...options });
  onTestFinished(async () => void (await server.kill()));
  await (await server.ready()).fill(entries);
  return server;
}

async function expectAloneAndWhole(server: SharedProcess): Promise<void> {
  await expect.poll(() => server.run("return (await cache.status()).members.length")).toBe(1);
  const keys = JSON.stringify(Array.from({ length: entries }, (_, i) => `key:${i}`));
  expect(await server.run(`return (await cache.getMany(${keys})).size`)).toBe(entries);
}

function sixFiles(body: string, options: object = {}, isEsm = false): string {
  const call = `sharedCache(${JSON.stringify({ coordination: "./.ringcache", ...options })})`;
  const file = `
    ${isEsm ? 'import { cache } from "./cache.mjs"' : 'const { cache } = require("./cache.js")'};
    test("uses the cache", async () => {
      await cache.bindToProcess();
      expect(await cache.get("key:1")).toBe(1);
      await cache.set("user", { roles: ["admin"] });
      expect(await cache.get("user")).toStrictEqual({ roles: ["admin"] });
      ${body}
    }, 120_000);`;
  return projectWith(tools, {
    "cache.js": `exports.cache = require("ringcache").${call};`,
    "cache.mjs": `import { sharedCache } from "ringcache"; export const cache = ${call};`,
    ...Object.fromEntries([1, 2, 3, 4, 5, 6].map((i) => [`${i}.test.js`, file])),
  });
}

const hasOneNode = `
  const { members } = await cache.status();
  expect(members.filter(({ id, leaving }) => id.includes("-" + process.pid + "-") && !leaving)).toHaveLength(1);`;
/** Not in the last file, whose pending calls keep the process alive as in any program. */
const leavesCalls = `
  if (await cache.increment("files") < 6) {
    cache.getOrSet(__filename, () => new Promise(() => {}));
    setInterval(() => { cache.set("tick", 1); cache.getOrSet("tock", () => 1); }, 50).unref();
  }`;
const leavesFakeTimers = `
  jest.useFakeTimers();
  jest.resetModules();
  await require("./cache.js").cache.get("user");`;
const leavesUnreportedCalls = `
  jest.useFakeTimers({ now: 0 });
  const rule = { limit: 1000, window: "1m", tolerance: 0.1 };
  await cache.rateLimit("first", rule);
  expect((await cache.rateLimit(__filename, rule)).resetAt).toBe(60_000);`;

test.each([
  ["jest --runInBand", leavesCalls + hasOneNode],
  ["jest --runInBand --forceExit", leavesFakeTimers + hasOneNode],
  ['jest --runInBand --testEnvironmentOptions={"globalsCleanup":"on"}', leavesUnreportedCalls],
  ["jest --maxWorkers=3", hasOneNode],
  ["vitest --pool=forks --maxWorkers=3", ""],
  ["vitest --pool=threads --maxWorkers=6", ""],
  ["vitest --pool=vmThreads --maxWorkers=2", ""],
])("`%s` leaves no node behind, and the server keeps all entries", async (command, body) => {
  const project = sixFiles(body, {}, command.startsWith("vitest"));
  const server = await startServer(project);
  await runTests(project, command);
  await expectAloneAndWhole(server);
});

test("Jest's nodes hand over, so even a server without replicas keeps all entries", async () => {
  const project = sixFiles("", { backups: 0 });
  const server = await startServer(project, { backups: 0 });
  await runTests(project, "jest --runInBand");
  await expectAloneAndWhole(server);
});

test("a Redis client that a Jest file leaves open doesn't fail the later files", async () => {
  const project = sixFiles(`await new (require("ioredis"))(await cache.redisUrl()).ping();`, { redis: true });
  const server = await startServer(project);
  await runTests(project, "jest --runInBand --forceExit");
  await expectAloneAndWhole(server);
});

test.each(["jest --runInBand", "vitest"])(
  "with the recipe, `%s` clears none of the server's entries",
  async (command) => {
    const files = filesOf(recipe("Testing and development"));
    const project = projectWith(tools, { ...files, "other.test.js": files["visits.test.js"]! });
    const server = await startServer(project);
    await runTests(project, command);
    await expectAloneAndWhole(server);
  },
);

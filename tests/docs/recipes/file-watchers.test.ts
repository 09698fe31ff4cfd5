/** A data folder inside a project that nodemon watches and Git tracks. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { createCache } from "../../../src/index.ts";
import { startPool } from "../../releases/compatibility/stored-pool.ts";
import { installDevelopmentTools, projectWith } from "../../support/processes/development-project.ts";
import { recipe } from "../../support/recipes.ts";

let tools: string;
beforeAll(() => {
  tools = installDevelopmentTools("file-watchers");
}, 600_000);

const countsStarts = `
  import { cache } from "./cache.mjs";
  await cache.whenJoined();
  console.log("start", await cache.namespace("session", { evict: false }).increment("starts"));`;

function untrackedFilesOf(project: string): string[] {
  const git = (...args: string[]) => execFileSync("git", args, { cwd: project, encoding: "utf8" });
  git("init", "--quiet");
  return git("ls-files", "--others", "--exclude-standard", "--exclude=node_modules").trim().split("\n");
}

const moduleOf = (entryPoint: string): string => `
  import { ${entryPoint} } from "ringcache";
  export const cache = await ${entryPoint}({ coordination: "./store", data: { dir: "./cache-data" } });`;

test.each([
  ["sharedCache", moduleOf("sharedCache")],
  ["createCache", moduleOf("createCache")],
  ["the development recipe", recipe("Development")],
])("with %s, nodemon restarts only after an edit, and Git sees no new file", async (_, text) => {
  const project = projectWith(tools, {
    "cache.mjs": text,
    "app.mjs": `${countsStarts} setInterval(() => {}, 1_000);`,
  });
  const nodemon = spawn(process.execPath, ["node_modules/nodemon/bin/nodemon.js", "--verbose", "app.mjs"], {
    cwd: project,
    env: { PATH: process.env.PATH },
    detached: true,
  });
  onTestFinished(async () => {
    process.kill(-nodemon.pid!, "SIGKILL");
    await once(nodemon, "close");
  });
  let output = "";
  nodemon.stdout.on("data", (chunk) => (output += chunk));
  await expect.poll(() => output).toMatch(/watching \d+ files/);
  for (const start of [1, 2, 3]) {
    if (start > 1) appendFileSync(join(project, "app.mjs"), "\n");
    await expect.poll(() => output).toContain(`start ${start}\n`);
    expect(output.match(/starting `node/g)).toHaveLength(start);
  }
  expect(output.match(/restarting due to changes/g)).toHaveLength(2);
  expect(untrackedFilesOf(project)).toEqual(["app.mjs", "cache.mjs", "package.json"]);
});

test("the development recipe finds its entries from any working directory", () => {
  const project = projectWith(tools, { "src/cache.mjs": recipe("Development"), "src/app.mjs": countsStarts });
  const runIn = (cwd: string) =>
    execFileSync(process.execPath, [join(project, "src/app.mjs")], { cwd, env: {} }).toString();
  expect([runIn(project), runIn(join(project, "src"))]).toEqual(["start 1\n", "start 2\n"]);
});

test("Git ignores a pool's files, but not the user's in the same folder", async () => {
  const project = projectWith(tools, { "data/seed.json": "{}" });
  await startPool(project, 2);
  expect(untrackedFilesOf(project)).toEqual(["data/seed.json", "package.json"]);
});

test("the user's .gitignore in a data folder stays as it is", async () => {
  const project = projectWith(tools, { "data/.gitignore": "*.csv\n" });
  const cache = await createCache({
    coordination: join(project, "store"),
    data: { dir: join(project, "data") },
  });
  await cache.close();
  expect(readFileSync(join(project, "data/.gitignore"), "utf8")).toBe("*.csv\n");
});

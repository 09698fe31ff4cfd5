/**
 * `npm run test:node -- 24 [FILE...]` runs the given tests, or those of `portable.mjs`, on another
 * Node.js version downloaded from npm. It reuses the installed dependencies and the build.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { dirname } from "node:path";
import { binOf, fail, root, setup } from "../setup.mjs";
import { portableFiles } from "./portable.mjs";
import { listTestFiles } from "./tiers.mjs";

const [version, ...files] = process.argv.slice(2);
if (!/^\d+(\.\d+){0,2}$/.test(version ?? "")) fail("specify a Node version: npm run test:node -- 24");
await setup();
const npx = ["-y", "-p", `node@${version}`, "node", "-p", "process.execPath"];
let node;
try {
  node = execFileSync("npx", npx, { encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] }).trim();
} catch {
  fail(`npm has no Node ${version} for this machine.`);
}
const env = {
  ...process.env,
  PATH: `${dirname(node)}:${process.env.PATH}`,
};
const wanted = files.length > 0 ? files : portableFiles(listTestFiles());
const { status } = spawnSync(node, [binOf("vitest", "vitest"), "run", ...wanted], {
  cwd: root,
  stdio: "inherit",
  env,
});
process.exit(status ?? 1);

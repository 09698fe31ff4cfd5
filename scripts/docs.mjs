/**
 * `npm run docs` builds the documentation site in `.artefacts/site`. `npm run docs -- dev` serves it while
 * you edit, and `npm run docs -- preview` serves the build. Other arguments go to VitePress, which is
 * installed on first use because nothing else needs it.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { binOf, ensureDependencies, root } from "./setup.mjs";

const args = process.argv.slice(2);
const command = args[0] === undefined || args[0].startsWith("-") ? "build" : args.shift();
const site = join(root, "site");
ensureDependencies(site);
const vitepress = binOf("vitepress", "vitepress", site);
const { status } = spawnSync(process.execPath, [vitepress, command, site, ...args], { stdio: "inherit" });
if (status === 0 && command === "build")
  console.log("The site is in .artefacts/site; `npm run docs -- preview` serves it.");
process.exit(status ?? 1);

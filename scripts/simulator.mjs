// @ts-check
/** `npm run sim`. The arguments are described in `tests/simulation/main.ts`. */
import { spawnSync } from "node:child_process";
import { ensureDependencies, root } from "./setup.mjs";

ensureDependencies(root);
const { bundleSimulator } = await import("./bundle-simulator.mjs");
const args = [await bundleSimulator("main"), ...process.argv.slice(2)];
process.exit(spawnSync(process.execPath, args, { stdio: "inherit" }).status ?? 1);

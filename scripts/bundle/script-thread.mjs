// @ts-check
/**
 * Bundles the program of the threads that run long scripts, because a worker thread cannot load TypeScript.
 *
 * The sources import this module as `#script-thread`. The bundle contains only its result.
 */
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { recordPackages } from "./third-party.mjs";

/** @type {Promise<{ code: string }> | undefined} */
let program;

export function threadProgram() {
  program ??= build({
    input: fileURLToPath(new URL("../../src/redis/scripting/runners/thread-program.ts", import.meta.url)),
    platform: "node",
    experimental: { attachDebugInfo: "none" },
    plugins: [recordPackages],
    write: false,
    output: { format: "cjs", strict: true, comments: false },
  }).then(({ output }) => ({ code: output[0].code }));
  return program;
}

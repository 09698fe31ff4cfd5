/**
 * Runs the setup, then `ringcache` with the given arguments, in the same process. A shell between npm and the
 * program would swallow the signals that start a drain. For the same reason, the npm scripts begin with
 * `exec`. In a shell without it (cmd.exe), run this file with `node`.
 */
import { setup } from "./setup.mjs";

await setup();
await import("../dist/cli/main.js");

/** `sharedCache` on runtimes that reimplement the worker threads and the process events of Node.js. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { endings, expectScriptToShare, sharedScripts } from "../support/processes/shared-script.ts";
import { backends, folder, nats } from "../support/servers/test-store.ts";
import { installBuild, installProject } from "../support/upstream.ts";

let project: string;
const binOf = (runtime: string): string => join(project, "node_modules", ".bin", runtime);

beforeAll(() => {
  project = installProject("tests/library/runtimes", "runtimes");
  installBuild(project);
  writeFileSync(join(project, "script.mjs"), sharedScripts.esm);
  writeFileSync(join(project, "script.cjs"), sharedScripts.cjs);
}, 600_000);

describe.each([
  { runtime: "bun", flags: [], options: {}, endings },
  {
    runtime: "deno",
    flags: ["run", "--allow-all"],
    // Deno can't use the pre-shared key, and doesn't announce that an exception will end the process.
    options: { peerTls: "off" } as const,
    endings: endings.filter((ending) => ending !== "an uncaught exception"),
  },
])("on $runtime", ({ runtime, flags, options, endings }) => {
  test.each([
    ...endings.map((ending) => ({ backend: nats, file: "script.mjs", ending })),
    ...backends.slice(1).map((backend) => ({ backend, file: "script.mjs", ending: endings[0]! })),
    { backend: folder, file: "script.cjs", ending: endings[1]! },
  ])("$file shares values through $backend.name, and hands over after $ending", async (run) => {
    const store = await run.backend.start();
    onTestFinished(() => store.stop());
    const command = [binOf(runtime), ...flags, join(project, run.file)];
    await expectScriptToShare({ command, coordination: store.url, ending: run.ending, options });
  });

  test("an application that handles a rejection keeps its node", async () => {
    const store = await folder.start();
    onTestFinished(() => store.stop());
    const file = join(project, "handled.mjs");
    writeFileSync(
      file,
      `import { sharedCache } from "ringcache";
      const cache = sharedCache(${JSON.stringify({ ...options, coordination: store.url })});
      await cache.set("key", "before");
      await new Promise((resolve) => {
        process.on("${runtime === "bun" ? "unhandledRejection" : "uncaughtException"}", resolve);
        Promise.reject(new Error("a bug"));
      });
      console.log(await cache.get("key"));`,
    );
    const ran = await promisify(execFile)(binOf(runtime), [...flags, file], { timeout: 60_000 });
    expect(ran).toEqual({ stdout: "before\n", stderr: "" });
  });
});

/** Keyv 6 and undici 8 need Node 22, so the differential tests run again in a newer Node. */
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { nodeBinary } from "../support/node-versions.ts";
import { installProject, root } from "../support/upstream.ts";

test("the adapters agree with the stores of Keyv 6, undici 8 and unstorage 2", async () => {
  const env = {
    ...process.env,
    NO_COLOR: "1",
    UPSTREAM_FOLDER: installProject("tests/adapters/latest", "adapters"),
  };
  const files = ["keyv", "undici", "unstorage"].map((name) => `src/adapters/${name}-differential.test.ts`);
  const args = ["node_modules/vitest/vitest.mjs", "run", "--maxWorkers=1", ...files];
  const options = { cwd: root, env, encoding: "utf8", timeout: 150_000 } as const;
  const { status, stdout, stderr } = spawnSync(await nodeBinary(24), args, options);
  expect(status, stdout + stderr).toBe(0);
  expect(stdout).toMatch(/Test Files\s+3 passed/);
});

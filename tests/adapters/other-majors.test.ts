/** Repeats the differential tests with the supported major versions that are not development dependencies. */
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { installProject, root } from "../support/upstream.ts";

test("the adapters agree with the stores of Keyv 5, undici 7 and unstorage 2", () => {
  const env = {
    ...process.env,
    NO_COLOR: "1",
    UPSTREAM_FOLDER: installProject("tests/adapters/other-majors", "adapters"),
  };
  const files = ["keyv", "undici", "unstorage"].map((name) => `src/adapters/${name}-differential.test.ts`);
  const args = ["node_modules/vitest/vitest.mjs", "run", "--maxWorkers=1", ...files];
  const options = { cwd: root, env, encoding: "utf8", timeout: 150_000 } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
  expect(status, stdout + stderr).toBe(0);
  expect(stdout).toMatch(/Test Files\s+3 passed/);
});

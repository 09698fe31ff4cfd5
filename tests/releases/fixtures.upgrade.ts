/**
 * Checks `tests/releases/compatibility/fixtures` against the releases themselves. To record a new release, add it to `releases.ts` and run this
 * file, and then `coordination.upgrade.ts` and `pool.upgrade.ts`, with `RECORD=<version>` in the environment.
 */
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished, test } from "vitest";
import { checkout, startDev } from "./compatibility/dev-cluster.ts";
import { compressData, expectEntries, writeStoredFiles } from "./compatibility/stored-files.ts";
import { folderOf, releases } from "./releases.ts";

const fixtures = join(checkout, "tests/releases/compatibility/fixtures");
const withPersistence = releases.filter(({ level }) => level >= 2);

test.each(withPersistence)("a data folder freshly written by $version opens", async ({ version, commit }) => {
  const files = mkdtempSync(join(tmpdir(), "ringcache-stored-"));
  onTestFinished(() => rmSync(files, { recursive: true, force: true }));
  await writeStoredFiles(folderOf(commit), files);
  if (process.env.RECORD === version) {
    cpSync(files, join(fixtures, version), { recursive: true });
    compressData(join(fixtures, version));
  }
  await expectEntries(await startDev(checkout, ["--data", join(files, "data")]));
});

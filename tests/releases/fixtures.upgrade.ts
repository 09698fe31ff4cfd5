/**
 * Checks `tests/releases/compatibility/fixtures` against the releases themselves. To record a new release, add it to `releases.ts` and run this
 * file, and then `coordination.upgrade.ts` and `pool.upgrade.ts`, with `RECORD=<version>` in the environment.
 */
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { checkout, startDev } from "./compatibility/dev-cluster.ts";
import { listedNames, releasedNamesFile } from "./compatibility/listed-names.ts";
import { expectBacked, writeBacked } from "./compatibility/stored-backed.ts";
import { archive, temporaryFolder } from "./compatibility/stored-cluster.ts";
import { compressData, expectEntries, writeStoredFiles } from "./compatibility/stored-files.ts";
import { folderOf, lastRelease, releases } from "./releases.ts";

const fixtures = join(checkout, "tests/releases/compatibility/fixtures");
const withPersistence = releases.filter(({ level }) => level >= 2);

test.each(withPersistence)("a data folder freshly written by $version opens", async ({ version, commit }) => {
  const files = temporaryFolder();
  await writeStoredFiles(folderOf(commit), files);
  if (process.env.RECORD === version) {
    cpSync(files, join(fixtures, version), { recursive: true });
    compressData(join(fixtures, version));
  }
  await expectEntries(await startDev(checkout, ["--data", join(files, "data")]));
});

test.each(releases.filter(({ level }) => level >= 9))(
  "a backed cache freshly written by $version loses nothing",
  async ({ version, commit }) => {
    const home = temporaryFolder();
    await writeBacked(folderOf(commit), home);
    if (process.env.RECORD === version) archive(home, join(fixtures, version, "backed.json.gz"));
    await expectBacked(home);
  },
);

test("the recorded public names are those of the last release", () => {
  const names = `${listedNames(folderOf(lastRelease.commit)).join("\n")}\n`;
  if (process.env.RECORD === lastRelease.version) writeFileSync(releasedNamesFile, names);
  expect(readFileSync(releasedNamesFile, "utf8")).toBe(names);
});

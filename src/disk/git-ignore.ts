/** Keeps a data folder, whose entries may include sessions, out of the application's repository. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isFullError } from "./disk.ts";

/** Not `*`, because the folder may also hold files of the user. */
const patterns = `# Written by ringcache, which doesn't change this file again.
/.gitignore
/adopted-${"?".repeat(32)}
/attic/
/identity.json*
/identity.state*
/journal/*.log
/lock
/lock.gate
/map.state*
/parts/
/reserve
/table.json*
/worker-[1-9]*/
`;

/** Keeps an existing `.gitignore`. Ignores a failure to write, because the node works without the file. */
export function writeGitIgnore(folder: string, mode: number): void {
  const path = join(folder, ".gitignore");
  try {
    writeFileSync(path, patterns, { flag: "wx", mode });
  } catch (error) {
    // The next start would take an empty file for the user's.
    if (isFullError(error)) rmSync(path, { force: true });
  }
}

/** A database for the test programs: one file per partition in a folder, and a log of the hooks' calls. */
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export function openStorage(folder) {
  let isOpen = true;
  const fileOf = (partition) => {
    if (!isOpen) throw new Error("the database was closed");
    return join(folder, `${partition}.json`);
  };
  return {
    read: (partition) =>
      existsSync(fileOf(partition)) ? JSON.parse(readFileSync(fileOf(partition), "utf8")) : {},
    write(partition, row) {
      writeFileSync(`${fileOf(partition)}.${process.pid}`, JSON.stringify(row));
      renameSync(`${fileOf(partition)}.${process.pid}`, fileOf(partition));
    },
    note: (...what) => appendFileSync(join(folder, "hooks.log"), `${JSON.stringify(what)}\n`),
    close: () => (isOpen = false),
  };
}

/** Words the advice for a table so that it can be followed with the given option `tables`. */
import type { AutoInstaller } from "../install/auto-installer.ts";
import type { Advisor } from "../statistics/savings.ts";
import { isAuto, type TableChoice } from "../tables.ts";

export function advisorOf({
  tables,
  installer,
}: {
  tables: TableChoice;
  installer: AutoInstaller | undefined;
}): Advisor {
  const listsColumns = !isAuto(tables) && [...tables.values()].some(({ columns }) => columns !== undefined);
  return {
    standing: installer?.problems.advice ?? new Map(),
    toUnwatch: (table) =>
      `its writes cost more than its hits save: ${isAuto(tables) ? "add it to except" : `remove it from tables, and run queries.uninstall(${JSON.stringify([table])})`}`,
    toWatch: (table, column) =>
      `watch ${column}: ${listsColumns ? "add it to tables, and run queries.install()" : `run queries.install(${JSON.stringify({ [table]: [column] })})`}`,
  };
}

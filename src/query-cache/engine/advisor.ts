/** Words the advice so that it can be followed with the given option `tables`. */
import type { AutoInstaller } from "../install/auto-installer.ts";
import type { QueryReader } from "../query-reader.ts";
import type { Advisor } from "../statistics/savings.ts";
import { isAuto, type TableChoice } from "../tables.ts";

interface AdvisorParts {
  readonly tables: TableChoice;
  readonly installer: AutoInstaller | undefined;
  readonly reader: Pick<QueryReader, "neededTables" | "isUsed">;
}

export function advisorOf({ tables, installer, reader }: AdvisorParts): Advisor {
  const listsColumns = !isAuto(tables) && [...tables.values()].some(({ columns }) => columns !== undefined);
  const removalOf = (table: string): string =>
    isAuto(tables)
      ? "add it to except"
      : `remove it from tables, and run queries.uninstall(${JSON.stringify([table])})`;
  return {
    problems: installer?.advice ?? new Map(),
    // The figures lack what `getOrSet` saves.
    toDetach: reader.isUsed
      ? undefined
      : `the costs exceed the database time avoided: remove ${isAuto(tables) ? "the flag or " : ""}attach(), and run queries.uninstall()`,
    toUnwatch: (table) =>
      reader.neededTables.has(table)
        ? undefined
        : `its writes cost more than its hits save: ${removalOf(table)}`,
    toWatch: (table, column) =>
      `watch ${column}: ${listsColumns ? "add it to tables, and run queries.install()" : `run queries.install(${JSON.stringify({ [table]: [column] })})`}`,
  };
}

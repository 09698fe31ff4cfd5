/** Words the advice for a table so that it can be followed with the given option `tables`. */
import type { CatchUpState } from "../follower.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import type { QueryReader } from "../query-reader.ts";
import type { Advisor } from "../statistics/savings.ts";
import { isAuto, type TableChoice } from "../tables.ts";

interface AdvisorParts {
  readonly tables: TableChoice;
  readonly installer: AutoInstaller | undefined;
  readonly reader: Pick<QueryReader, "namedTables">;
  readonly freshness: { readonly state: CatchUpState | Error | undefined };
}

export function advisorOf({ tables, installer, reader, freshness: { state } }: AdvisorParts): Advisor {
  const listsColumns = !isAuto(tables) && [...tables.values()].some(({ columns }) => columns !== undefined);
  const covered = state instanceof Error ? undefined : state?.coverage.tables;
  const inReads = Array.from(reader.namedTables, (key) => covered?.get(key)?.catalog.name);
  const removalOf = (table: string): string =>
    isAuto(tables)
      ? "add it to except"
      : `remove it from tables, and run queries.uninstall(${JSON.stringify([table])})`;
  return {
    problems: installer?.problems.advice ?? new Map(),
    // The figures lack what `getOrSet` saves.
    toUnwatch: (table) =>
      inReads.includes(table) ? undefined : `its writes cost more than its hits save: ${removalOf(table)}`,
    toWatch: (table, column) =>
      `watch ${column}: ${listsColumns ? "add it to tables, and run queries.install()" : `run queries.install(${JSON.stringify({ [table]: [column] })})`}`,
  };
}

/** Some ORMs give a joined table a new UUID as its alias in each statement, whose text then never repeats. */
import type * as Sql from "@pgsql/types";
import { partsOf, walk } from "./tree.ts";

const randomName = /"[\da-f]{8}(?:_[\da-f]{4}){3}_[\da-f]{12}"/g;

/** Numbers the UUID-like names in order of first use. The new names are UUID-like too, so they collide with no others. */
export function withNumberedNames(sql: string): string {
  const numbers = new Map<string, number>();
  return sql.replace(randomName, (name) => {
    if (!numbers.has(name)) numbers.set(name, numbers.size);
    return `"00000000_0000_0000_0000_${String(numbers.get(name)).padStart(12, "0")}"`;
  });
}

/** Whether every UUID-like name is a table alias or a reference to one, so that renaming it can't change the result. */
export function areOnlyAliases(sql: string, tree: Sql.ParseResult): boolean {
  const uses: (string | undefined)[] = [];
  walk(tree, (name, node) => {
    const parts = name === "ColumnRef" ? partsOf((node as Sql.ColumnRef).fields) : [];
    if (parts.length === 2) uses.push(parts[0]);
    if (name === "RangeVar") uses.push((node as Sql.RangeVar).alias?.aliasname);
    return true;
  });
  const found = sql.match(randomName) ?? [];
  const names = new Set<string>(found);
  return uses.filter((use) => names.has(`"${use}"`)).length === found.length;
}

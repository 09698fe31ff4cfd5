/** Derives a statement's `reads` for one search path and one version of the catalog. */
import type { ParseResult, RangeVar } from "@pgsql/types";
import type { Coverage, CoveredTable } from "../coverage.ts";
import type { Read } from "../reads.ts";
import { type Definitions, notWatched, readsNoTable } from "./definitions.ts";
import type { Reference } from "./name-scope.ts";
import { type Operand, type Parameter, valuesOf } from "./operands.ts";
import { References } from "./references.ts";

export interface Environment {
  readonly coverage: Coverage;
  readonly definitions: Definitions;
  readonly searchPath: readonly string[];
}

export interface Dependencies {
  readonly parameterCount: number;
  /** The tables and their filter columns, formatted for `status()`. */
  readonly tables: readonly string[];
  readonly rows: readonly Rows[];
}

/** Like {@link Read}, before the parameters are known. */
interface Rows {
  readonly table: string;
  readonly column: string | undefined;
  readonly operands: readonly Operand[];
}

/** The most tables that a cached statement may read, because each needs one of the result's tags. */
const tablesMax = 50;

/** The dependencies of a pure statement, or a string that says why it can't be cached. */
export function dependenciesOf(tree: ParseResult, environment: Environment): Dependencies | string {
  const { all, refusal, parameterCount } = new References(tree, (name) => resolve(name, environment));
  if (refusal !== undefined || all.length === 0) return refusal ?? readsNoTable;
  const rows = all.map(rowsOf);
  const tables = Array.from(new Set(all.map(({ table }) => table)), ({ key, catalog }) => {
    const columns = new Set(rows.filter(({ table }) => table === key).map(({ column }) => column));
    return columns.has(undefined) ? catalog.name : `${catalog.name} (${[...columns].join(", ")})`;
  });
  return tables.length > tablesMax ? `it reads over ${tablesMax} tables` : { parameterCount, tables, rows };
}

export function bindReads({ rows }: Dependencies, parameters: readonly Parameter[]): Read[] {
  return rows.flatMap(({ table, column, operands }): Read[] => {
    const values = operands.flatMap((operand) => valuesOf(operand, parameters));
    if (values.includes(undefined)) return [{ table, column: undefined, value: null }];
    return (values.length === 0 ? [null] : values).map((value) => ({ table, column, value: value ?? null }));
  });
}

/** Picks one of the reference's filters. Any is correct; the most selective is usually `id`, or else the first column. */
function rowsOf({ table, filters }: Reference): Rows {
  const filtered = [...table.columns.keys()].filter((column) => filters.has(column));
  const column = filtered.includes("id") ? "id" : filtered[0];
  return { table: table.key, column, operands: column === undefined ? [] : filters.get(column)! };
}

function resolve(
  { schemaname, relname }: RangeVar,
  { coverage, definitions, searchPath }: Environment,
): CoveredTable | string {
  const schema = schemaname ?? definitions.schemaOf(relname!, searchPath);
  const table = [...coverage.tables.values()].find(
    ({ catalog }) => catalog.relation === relname && catalog.schema === schema,
  );
  if (table === undefined) return notWatched(schema === undefined ? relname! : `${schema}.${relname}`);
  const { name, has_row_security, columns } = table.catalog;
  if (has_row_security) return `${name} has row-level security`;
  const unsupported = columns?.find(({ type_id }) => !definitions.isPlainType(type_id));
  if (unsupported !== undefined) return `${name} has a column of the type ${unsupported.type}`;
  return coverage.gapIn([{ table: table.key, column: undefined, value: null }])?.error.message ?? table;
}

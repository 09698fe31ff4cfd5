/** Derives which rows and columns a statement depends on, for one search path and one version of the catalog. */
import type { ParseResult, RangeVar } from "@pgsql/types";
import { hashesOf, hashOf, type Normalize } from "../column-values.ts";
import { type Coverage, type CoveredTable, isWorthWatching } from "../coverage.ts";
import { notWatched, type Refusal, unwatchedBecause } from "../refusals.ts";
import { type Definitions, readsNoTable } from "./definitions.ts";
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
  readonly tableNames: readonly string[];
  readonly mentions: readonly Mention[];
}

/** What a result takes from one mention of a table. See {@link Reference}. */
export interface Mention {
  /** The schema-qualified name. */
  readonly table: string;
  readonly filters: readonly Filter[];
  /** The columns that would be filters if they were watched. */
  readonly unwatched: readonly string[];
  readonly control: readonly string[];
  readonly output: readonly string[];
  readonly witnesses: readonly Witness[];
}

interface Filter {
  readonly column: string;
  readonly normalize: Normalize;
  readonly operands: readonly Operand[];
}

/** A watched column that the result shows unchanged, as `field`, wherever it shows another value of the same row. */
interface Witness {
  readonly column: string;
  readonly field: string;
}

/** The most tables that a cached statement may read. */
const tablesMax = 50;

/** The dependencies of a pure statement, or why it can't be cached. */
export function dependenciesOf(tree: ParseResult, environment: Environment): Dependencies | Refusal {
  const { all, refusal, parameterCount } = new References(
    tree,
    (name) => resolve(name, environment),
    environment.definitions.setReturningNames,
  );
  if (refusal !== undefined || all.length === 0) return refusal ?? { message: readsNoTable };
  const mentions = all.map(mentionOf);
  const tableNames = [...new Set(mentions.map(({ table }) => table))];
  const tables = tableNames.map((name) => {
    const filters = mentions.filter(({ table }) => table === name).map((mention) => mention.filters);
    const columns = new Set(filters.flat().map(({ column }) => column));
    return filters.some(({ length }) => length === 0) ? name : `${name} (${[...columns].join(", ")})`;
  });
  return tables.length > tablesMax
    ? { message: `it reads over ${tablesMax} tables` }
    : { parameterCount, tables, tableNames, mentions };
}

/** For each filter whose values are recognized, the hashes that a change of the rows with those values may log. */
export function filterHashesOf({ filters }: Mention, parameters: readonly Parameter[]): string[][] {
  return filters.flatMap(({ column, normalize, operands }) => {
    const values = operands.flatMap((operand) => valuesOf(operand, parameters));
    const hashes = values.flatMap((value) =>
      value === undefined ? value : hashesOf(column, value, normalize),
    );
    return hashes.includes(undefined) ? [] : [hashes as string[]];
  });
}

/** Undefined if the values are unknown, or the session's encoding may have changed one. */
export function witnessHashesOf(
  column: string,
  values: ReadonlySet<string | null> | undefined,
): string[] | undefined {
  const texts = values && Array.from(values, (value) => value ?? "");
  return texts?.every((text) => /^[ -[\]-}]*$/.test(text))
    ? texts.map((text) => hashOf(column, text))
    : undefined;
}

function mentionOf({ table, filters, unwatched, control, output, shown, isShared }: Reference): Mention {
  const watched = [...table.columns];
  return {
    table: table.catalog.name,
    filters: watched
      .filter(([key]) => filters.has(key))
      .map(([key, { name, normalize }]) => ({ column: name, normalize, operands: filters.get(key)! })),
    unwatched: [...unwatched].filter(isWorthWatching).map(({ name }) => name),
    control: [...control],
    output: [...output].filter((column) => !control.has(column)),
    witnesses: watched
      .filter(([, { name }]) => shown.has(name) && !isShared)
      .map(([, { name }]) => ({ column: name, field: shown.get(name)! })),
  };
}

function resolve(
  { schemaname, relname }: RangeVar,
  { coverage, definitions, searchPath }: Environment,
): CoveredTable | Refusal {
  const schema = schemaname ?? definitions.schemaOf(relname!, searchPath);
  const table = [...coverage.tables.values()].find(
    ({ catalog }) => catalog.relation === relname && catalog.schema === schema,
  );
  if (table === undefined) return notWatched(schema === undefined ? relname! : `${schema}.${relname}`);
  const { name, has_row_security, columns } = table.catalog;
  if (has_row_security) return unwatchedBecause("rowSecurity", name);
  const unsupported = columns?.find(({ type_id }) => !definitions.isPlainType(type_id));
  if (unsupported !== undefined) return { message: `${name} has a column of the type ${unsupported.type}` };
  return coverage.gapIn([{ table: table.key, column: undefined, value: null }])?.error ?? table;
}

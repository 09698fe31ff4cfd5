/** Assesses a statement by the names that it uses. A name has the highest effect of any object so named, in any schema. */
import { resultsVersionOf } from "../cursor.ts";
import { notWatched } from "../refusals.ts";
import type { DefinitionsReply } from "./definitions-sql.ts";
import { type Assessment, atLeast, Effect } from "./effect.ts";
import type { Syntax } from "./syntax.ts";

/** The parser turns syntax into calls of these functions, which PostgreSQL has only from versions 14 and 16. */
const newerFunctions = { extract: Effect.pure, system_user: Effect.readOnly };

export class Definitions {
  /** The value of `versionSql`. */
  readonly id: string;
  /** Changes only if any result may have changed. */
  readonly version: string;
  readonly roles: string;
  /** See {@link DefinitionsReply.libraries}. */
  readonly libraries: readonly string[];
  readonly setReturningNames: ReadonlySet<string>;
  /**
   * When this process last found `spatial_ref_sys` changed, as in {@link DefinitionsReply.read_at}. PostGIS keeps each projection
   * for the life of a backend, so one that had started by then may still compute with the earlier rows.
   */
  readonly referenceSystemsChangedAt: number | undefined;
  readonly #reply: DefinitionsReply;
  readonly #assessments = new WeakMap<Syntax, Assessment>();

  constructor(reply: DefinitionsReply, previous?: Definitions) {
    const earlier = previous === undefined ? null : previous.#reply.reference_systems;
    const hasChanged = earlier !== null && earlier !== reply.reference_systems;
    this.referenceSystemsChangedAt = hasChanged ? reply.read_at : previous?.referenceSystemsChangedAt;
    this.id = reply.version;
    this.version = resultsVersionOf(reply.version);
    this.roles = reply.roles;
    this.libraries = reply.libraries;
    this.setReturningNames = new Set(reply.set_returning);
    this.#reply = { ...reply, functions: { ...newerFunctions, ...reply.functions } };
  }

  assess(syntax: Syntax): Assessment {
    return this.#assessments.get(syntax) ?? this.#assessments.set(syntax, this.#assess(syntax)).get(syntax)!;
  }

  /** The schema in which the search path finds a name. Undefined unless a table of that name has triggers. */
  schemaOf(relation: string, searchPath: readonly string[]): string | undefined {
    const schemas = ownValue(this.#reply.namesakes, relation);
    return searchPath.find((schema) => schemas?.includes(schema));
  }

  /** Whether a table with triggers is the only relation of this name. */
  isWatchedTable(relation: string): boolean {
    return ownValue(this.#reply.namesakes, relation)?.length === 1;
  }

  /** See {@link DefinitionsReply.plain_types}. */
  isPlainType(oid: string): boolean {
    return this.#reply.plain_types.includes(oid);
  }

  #assess(syntax: Syntax): Assessment {
    const { functions, row_functions, operators, relations, namesakes, cast_types, implicit_function } =
      this.#reply;
    let result = syntax.assessment;
    const check = (kind: string, names: Set<string>, effects: typeof functions, ifUnknown: Effect): void => {
      for (const name of names)
        result = atLeast(
          result,
          ownValue(effects, name) ?? ifUnknown,
          `the ${kind} ${name} may not be immutable`,
        );
    };
    const refuse = (refusal: string): void => {
      result = atLeast(result, Effect.readOnly, refusal);
    };
    check("function", syntax.functions, functions, Effect.catalog);
    check("function", syntax.rowFields, row_functions, Effect.pure);
    check("function", syntax.scalarFields, functions, Effect.pure);
    check("operator", syntax.operators, operators, Effect.catalog);
    check("view or row-level security of", syntax.relations, relations, Effect.pure);
    if (syntax.targets.has("spatial_ref_sys")) result = atLeast(result, Effect.catalog, "it is a write");
    const unsafeType = [...syntax.types].find((name) => !cast_types.includes(name));
    if (unsafeType !== undefined) refuse(`it casts to the type ${unsafeType}`);
    // A function that a cast calls could write to tables other than the targets.
    if (result.effect === Effect.write && (unsafeType ?? implicit_function) !== null)
      return { ...result, effect: Effect.rows };
    if (syntax.relations.size === 0) refuse(readsNoTable);
    if (implicit_function !== null)
      refuse(`a user-defined cast or operator class may call the function ${implicit_function}`);
    // This comes last, because it is the only refusal that triggers remove.
    const unwatched = [...syntax.relations].find(
      (name) => !syntax.ctes.has(name) && ownValue(namesakes, name) === undefined,
    );
    if (unwatched === undefined || result.effect !== Effect.pure) return result;
    return { effect: Effect.readOnly, refusal: notWatched(unwatched) };
  }
}

export const readsNoTable = "it reads no table";

/** Looks up an own property, so that a name such as `constructor` doesn't match `Object.prototype`. */
function ownValue<V>(record: Readonly<Record<string, V>> | null, name: string): V | undefined {
  return record !== null && Object.hasOwn(record, name) ? record[name] : undefined;
}

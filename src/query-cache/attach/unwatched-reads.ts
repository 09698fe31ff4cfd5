/** Finds out why a SELECT's tables lack triggers. With `tables: "auto"`, it asks for them once the SELECT repeats. */
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import { RequestPauses } from "../install/request-pauses.ts";
import type { Objects } from "../objects.ts";
import { type Refusal, type UnwatchedCause, unwatchedBecause } from "../refusals.ts";
import type { Signals } from "../signals.ts";
import { textArray } from "../sql.ts";
import type { QualifiedName } from "../tables.ts";
import { digestOf } from "./digest.ts";
import type { StatementRead } from "./statement-reader.ts";

interface Relation extends QualifiedName {
  readonly obstacle: UnwatchedCause | null;
}

/** What a statement's names mean on its connection. Those without triggers come first. */
interface Resolved {
  readonly relations: readonly Relation[];
  /** Why no trigger can help. */
  readonly obstacle: Refusal | undefined;
}

type Repetition = "requested" | "written" | "noRepeat";

export interface UnwatchedParts {
  readonly installer: AutoInstaller | undefined;
  readonly signals: Signals;
  readonly objects: Objects;
}

/** A repeat outweighs this many writes, because a result may survive the writes of other rows. */
const writesPerRepeat = 10;
const debtMax = 10 * writesPerRepeat;

export class UnwatchedReads {
  readonly #parts: UnwatchedParts;
  readonly #pauses: RequestPauses;
  /** By shape and context. */
  readonly #resolved = new RecentMap<Resolved>(1_000);
  /** This process's writes, by table. */
  readonly #writes = new RecentMap<number>(1_000);
  /** The writes of a statement's tables at its last call with certain values. */
  readonly #calls = new RecentMap<number>(5_000);
  /** The same for a shape with any values, and how many of those writes its repeats have yet to outweigh. */
  readonly #shapes = new RecentMap<{ writes: number; debt: number }>(1_000);

  constructor(parts: UnwatchedParts, runtime: Runtime) {
    this.#parts = parts;
    this.#pauses = new RequestPauses(runtime);
  }

  recordWrite(targets: ReadonlySet<string>): void {
    for (const name of targets) this.#writes.set(name, (this.#writes.get(name) ?? 0) + 1);
  }

  /** Replaces `refusal` by its cause. The statement may have to wait, because only its own connection knows which tables its names mean. */
  explain(read: StatementRead, refusal: Refusal, definitionsVersion: string): Refusal | Promise<Refusal> {
    const { session, statement } = read;
    const { installer } = this.#parts;
    const shape = statement.shapeId + session.context.lastId;
    const repetition = installer && this.#repetitionOf(read);
    const known = this.#resolved.get(shape);
    const isRequest = repetition === "requested" && !this.#pauses.has(shape + definitionsVersion);
    if (!isRequest && (known !== undefined || statement.stats.calls < 2))
      return this.#causeOf(known, repetition, refusal);
    if (isRequest) this.#pauses.start(shape + definitionsVersion);
    const sql = resolveSql(this.#parts.objects, statement.syntax.sources.keys());
    return session.interceptor.select(sql).then((row) => {
      const resolved = this.#resolved.set(shape, this.#resolvedOf(row, refusal));
      const sqlNames = resolved.relations.map(({ name }) => name);
      if (isRequest && resolved.obstacle === undefined && sqlNames.length > 0)
        installer!.requestForStatement(sqlNames);
      return this.#causeOf(resolved, repetition, refusal);
    });
  }

  /** A repeat counts only without a write in between, and not if it is a rare one among many writes, as of a table of sessions. */
  #repetitionOf({ statement: { id, shapeId, syntax }, parameters }: StatementRead): Repetition {
    let writes = 0;
    for (const name of syntax.relations) writes += this.#writes.get(name) ?? 0;
    const call = digestOf(id + JSON.stringify(parameters));
    const before = this.#calls.get(call);
    this.#calls.set(call, writes);
    const shape = this.#shapes.get(shapeId) ?? this.#shapes.set(shapeId, { writes, debt: 0 });
    const debt = Math.min(debtMax, shape.debt + writes - shape.writes);
    shape.debt = Math.max(0, before === writes ? debt - writesPerRepeat : debt);
    shape.writes = writes;
    if (before === undefined) return "noRepeat";
    return before === writes && shape.debt === 0 ? "requested" : "written";
  }

  #resolvedOf(row: readonly string[] | undefined, { table }: Refusal): Resolved {
    const [database, json] = row ?? [];
    const relations = JSON.parse(json ?? "[]") as Relation[];
    if (database !== undefined && database !== (this.#parts.signals.database ?? database))
      return { relations, obstacle: unwatchedBecause("otherDatabase", relations[0]?.name ?? table ?? "it") };
    const found = relations.find(({ obstacle }) => obstacle !== null);
    return { relations, obstacle: found && unwatchedBecause(found.obstacle!, found.name) };
  }

  #causeOf(resolved: Resolved | undefined, repetition: Repetition | undefined, refusal: Refusal): Refusal {
    if (resolved?.obstacle !== undefined || repetition === undefined) return resolved?.obstacle ?? refusal;
    for (const relation of resolved?.relations ?? []) {
      const cause = this.#parts.installer!.refusalOf(relation);
      if (cause !== undefined) return cause;
    }
    return unwatchedBecause(repetition, resolved?.relations[0]?.name ?? refusal.table ?? "it");
  }
}

/** Selects the database, and the {@link Relation}s as JSON. The name of a CTE resolves to nothing. */
function resolveSql({ functionPrefix }: Objects, names: Iterable<string>): string {
  return `SELECT pg_catalog.current_database(), pg_catalog.json_agg(pg_catalog.json_build_object(
      'name', pg_catalog.format('%I.%I', nspname, relname), 'schema', nspname, 'relation', relname,
      'obstacle', CASE WHEN relpersistence = 't' THEN 'temporary' WHEN nspname ~ '^(pg_|information_schema$)' THEN 'systemTable'
        WHEN relkind IN ('v', 'm') THEN 'view' WHEN relkind NOT IN ('r', 'p') THEN 'unsupported' WHEN relrowsecurity THEN 'rowSecurity' END)
      ORDER BY EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgfoid::pg_catalog.regproc::text ~ '${functionPrefix}'), relname)
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
    WHERE c.oid = ANY (ARRAY(SELECT pg_catalog.to_regclass(pg_catalog.unnest(${textArray(names)}))::pg_catalog.oid))`;
}

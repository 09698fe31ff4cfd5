/** For `tables: "auto"`: notices a SELECT that repeats while its tables lack triggers, and asks for them. */
import type { Runtime } from "../../base/runtime.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import { RequestPauses } from "../install/request-pauses.ts";
import { RecentMap } from "../recent-map.ts";
import type { Signals } from "../signals.ts";
import { textArray } from "../sql.ts";
import type { ClientSession } from "./client-session.ts";
import { digestOf } from "./digest.ts";
import type { Statement } from "./statements.ts";

export class RepeatedReads {
  readonly #installer: AutoInstaller;
  readonly #signals: Signals;
  readonly #seen = new RecentMap<true>(5_000);
  readonly #pauses: RequestPauses;

  constructor(installer: AutoInstaller, signals: Signals, runtime: Runtime) {
    this.#installer = installer;
    this.#signals = signals;
    this.#pauses = new RequestPauses(runtime);
  }

  /** Returns what the statement must wait for, because only its own connection knows which tables its names mean. */
  observe(
    session: ClientSession,
    { id, shapeId, syntax }: Statement,
    parameters: readonly unknown[],
    definitionsVersion: string,
  ): Promise<void> | undefined {
    const shape = shapeId + session.context.lastId + definitionsVersion;
    if (this.#pauses.has(shape)) return undefined;
    const call = digestOf(id + JSON.stringify(parameters));
    if (!this.#seen.get(call)) return void this.#seen.set(call, true);
    this.#pauses.start(shape);
    return session.interceptor.select(resolveSql(syntax.sources.keys())).then((row) => {
      const [database, sqlNames] = row ?? [];
      if (sqlNames && database === (this.#signals.database ?? database))
        this.#installer.requestForStatement(JSON.parse(sqlNames));
    });
  }
}

/** Selects the database, and the qualified names as JSON. The name of a CTE resolves to nothing, and a temporary table gives no row. */
function resolveSql(names: Iterable<string>): string {
  return `SELECT pg_catalog.current_database(), pg_catalog.json_agg(pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname))
    FROM pg_catalog.pg_class WHERE oid = ANY (ARRAY(SELECT pg_catalog.to_regclass(pg_catalog.unnest(${textArray(names)}))::pg_catalog.oid))
    HAVING pg_catalog.bool_and(relpersistence <> 't')`;
}

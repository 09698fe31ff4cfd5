/** For `tables: "auto"`: notices a SELECT that repeats while its tables lack triggers, and asks for them. */
import type { RangeVar } from "@pgsql/types";
import type { Runtime } from "../../base/runtime.ts";
import type { Parse } from "../analysis/parser.ts";
import { walk } from "../analysis/tree.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import { RequestPauses } from "../install/request-pauses.ts";
import { RecentMap } from "../recent-map.ts";
import type { Signals } from "../signals.ts";
import { identifier, textArray } from "../sql.ts";
import type { ClientSession } from "./client-session.ts";
import { digestOf } from "./digest.ts";
import type { Statement } from "./statements.ts";

export class RepeatedReads {
  readonly #installer: AutoInstaller;
  readonly #signals: Signals;
  readonly #parse: Parse;
  readonly #seen = new RecentMap<true>(5_000);
  readonly #pauses: RequestPauses;

  constructor(installer: AutoInstaller, signals: Signals, parse: Parse, runtime: Runtime) {
    this.#installer = installer;
    this.#signals = signals;
    this.#parse = parse;
    this.#pauses = new RequestPauses(runtime);
  }

  /**
   * Returns what the statement must wait for, because only its own connection knows which tables its names mean. Without
   * `parameters`, it counts as repeated. `version` is that of the definitions.
   */
  observe(
    session: ClientSession,
    { id, shapeId, text }: Statement,
    parameters: readonly unknown[] | undefined,
    version: string,
  ): Promise<void> | undefined {
    const shape = shapeId + session.context.lastId + version;
    if (this.#pauses.has(shape)) return undefined;
    const call = parameters && digestOf(id + JSON.stringify(parameters));
    if (call !== undefined && !this.#seen.get(call)) return void this.#seen.set(call, true);
    this.#pauses.start(shape);
    return session.interceptor.select(resolveSql(this.#namesIn(text))).then((row) => {
      const [database, sqlNames] = row ?? [];
      if (sqlNames && database === (this.#signals.database ?? database))
        this.#installer.requestForStatement(JSON.parse(sqlNames));
    });
  }

  #namesIn(text: string): Set<string> {
    const names = new Set<string>();
    walk(this.#parse(text) ?? {}, (name, node) => {
      const { schemaname, relname } = node as RangeVar;
      if (name === "RangeVar")
        names.add((schemaname === undefined ? [relname!] : [schemaname, relname!]).map(identifier).join("."));
      return true;
    });
    return names;
  }
}

/** Selects the database, and the qualified names as JSON. The name of a CTE resolves to nothing. */
function resolveSql(names: ReadonlySet<string>): string {
  return `SELECT pg_catalog.current_database(), pg_catalog.json_agg(pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname))
    FROM pg_catalog.pg_class WHERE oid = ANY (ARRAY(SELECT pg_catalog.to_regclass(pg_catalog.unnest(${textArray(names)}))::pg_catalog.oid))`;
}

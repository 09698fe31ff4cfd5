/** Finds out why a SELECT's tables lack triggers. With `tables: "auto"`, it asks for them once the SELECT repeats. */
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import { RequestPauses } from "../install/request-pauses.ts";
import { failed, type Refusal, unwatchedBecause } from "../refusals.ts";
import { type Relation, type Resolved, resolveSql } from "../relations.ts";
import type { AttachedFollower } from "./attached-follower.ts";
import { digestOf } from "./digest.ts";
import type { Checked } from "./message-interceptor.ts";
import type { StatementRead } from "./statement-reader.ts";

/** What a statement's names mean on its connection. Those without triggers come first. */
interface Known {
  readonly relations: readonly Relation[];
  /** Why no trigger can help. */
  readonly obstacle: Refusal | undefined;
}

type Repetition = "requested" | "written" | "noRepeat";

export interface UnwatchedParts {
  readonly installer: AutoInstaller | undefined;
  readonly follower: Pick<AttachedFollower, "definitions" | "origin">;
}

/** A repeat outweighs this many writes, because a result may survive the writes of other rows. */
const writesPerRepeat = 10;
const debtMax = 10 * writesPerRepeat;

export class UnwatchedReads {
  readonly #parts: UnwatchedParts;
  readonly #pauses: RequestPauses;
  /** By shape, endpoint and context. */
  readonly #known = new RecentMap<Known>(1_000);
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

  /** Returns the cause of `refusal`. Or it sends the statement with a check that finds the cause, and returns undefined. */
  explain(read: StatementRead, refusal: Refusal): Refusal | undefined {
    const { session, statement } = read;
    const { installer, follower } = this.#parts;
    const shape = statement.shapeId + session.endpoint + session.context.lastId;
    const repetition = installer && this.#repetitionOf(read);
    const known = this.#known.get(shape);
    const request = shape + follower.definitions?.id;
    const isRequest = repetition === "requested" && !this.#pauses.has(request);
    const needsCheck = isRequest || (known === undefined && statement.stats.calls > 1);
    if (!needsCheck || !session.mayCheckBehind(read)) return this.#causeOf(known, repetition, refusal);
    if (isRequest) this.#pauses.start(request);
    session.sendChecked(read, resolveSql(statement.syntax.sources.keys()), (checked) => {
      const found = this.#known.set(shape, this.#knownFrom(checked));
      const sqlNames = found.relations.map(({ name }) => name);
      if (isRequest && found.obstacle === undefined && sqlNames.length > 0)
        installer!.requestForStatement(sqlNames);
      statement.stats.recordMiss(this.#causeOf(found, repetition, refusal).message, refusal);
    });
    return undefined;
  }

  /** A repeat counts only without a write in between, and not if it is a rare one among many writes, as of a table of sessions. */
  #repetitionOf({ session, statement: { id, shapeId, syntax }, parameters }: StatementRead): Repetition {
    let writes = 0;
    for (const name of syntax.relations) writes += this.#writes.get(name) ?? 0;
    const call = digestOf(id + session.endpoint + JSON.stringify(parameters));
    const before = this.#calls.get(call);
    this.#calls.set(call, writes);
    const shape = this.#shapes.get(shapeId) ?? this.#shapes.set(shapeId, { writes, debt: 0 });
    const debt = Math.min(debtMax, shape.debt + writes - shape.writes);
    shape.debt = Math.max(0, before === writes ? debt - writesPerRepeat : debt);
    shape.writes = writes;
    if (before === undefined) return "noRepeat";
    return before === writes && shape.debt === 0 ? "requested" : "written";
  }

  #knownFrom(checked: Checked): Known {
    if ("message" in checked) return { relations: [], obstacle: checked === failed ? undefined : checked };
    const { origin, relations } = JSON.parse(checked.row[0]!) as Resolved;
    const { follower } = this.#parts;
    const rank = ({ relation }: Relation): number => Number(follower.definitions?.isWatchedTable(relation));
    relations.sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
    if (follower.origin?.startsWith(origin) === false)
      return { relations, obstacle: unwatchedBecause("otherDatabase", relations[0]?.name ?? "it") };
    const found = relations.find(({ obstacle }) => obstacle !== null);
    return { relations, obstacle: found && unwatchedBecause(found.obstacle!, found.name) };
  }

  #causeOf(resolved: Known | undefined, repetition: Repetition | undefined, refusal: Refusal): Refusal {
    if (resolved?.obstacle !== undefined || repetition === undefined) return resolved?.obstacle ?? refusal;
    for (const relation of resolved?.relations ?? []) {
      const cause = this.#parts.installer!.refusalOf(relation);
      if (cause !== undefined) return cause;
    }
    return unwatchedBecause(repetition, resolved?.relations[0]?.name ?? refusal.table ?? "it");
  }
}

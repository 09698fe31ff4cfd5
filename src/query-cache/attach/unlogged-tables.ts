/** Finds the tables whose writes can't change any result, and so need no signal. */
import type { Runtime } from "../../base/runtime.ts";
import { targetsVersionSql, unloggedTablesSql } from "../analysis/definitions-sql.ts";
import type { Database } from "../database.ts";
import { Freshness } from "../freshness.ts";
import { type Signals, SignalWatcher } from "../signals.ts";

/** For this long, a write may miss a trigger that another writer has added without a signal. */
const lifeMs = 1_000;
const namesMax = 1_000;

interface UnloggedParts {
  readonly database: Database;
  readonly signals: Signals;
  /** Called with the duration of each check that a write has started. */
  onCheck(durationMs: number): void;
}

export class UnloggedTables {
  readonly #freshness: Freshness<ReadonlySet<string>>;
  /** The targets of this process's writes. */
  readonly #names = new Set<string>();
  #fingerprint: string | undefined;
  #isOutdated = false;

  constructor({ database, signals, onCheck }: UnloggedParts, runtime: Runtime) {
    let version: string | null | undefined;
    const catchUp = async (): Promise<ReadonlySet<string>> => {
      const row = (await database.query(unloggedTablesSql(this.#names)))!;
      const unlogged = new Set<string>(JSON.parse(row.json!));
      // One of them may have just lost its triggers, and other processes may still have its results.
      if (unlogged.size > 0) await signals.send("rows");
      version = row.version;
      return unlogged;
    };
    const confirm = async (): Promise<number | undefined> =>
      (await database.query(`SELECT ${targetsVersionSql(this.#names)} AS version`))!.version === version
        ? 0
        : undefined;
    const suspend = (): void => this.suspend();
    const watcher = new SignalWatcher(signals, { catalog: suspend, sync: suspend });
    this.#freshness = new Freshness({ catchUp, confirm }, watcher, runtime, lifeMs, (_, durationMs) =>
      onCheck(durationMs),
    );
  }

  /** Call it when the catalog may have changed. */
  suspend(): void {
    this.#freshness.suspend("catalog");
  }

  /** Call it with each reading, because a table may have lost its triggers. */
  follow(fingerprint: string): void {
    this.#isOutdated ||= fingerprint !== this.#fingerprint;
    this.#fingerprint = fingerprint;
  }

  /** What the last check has found, which may no longer hold. */
  hadAll(targets: readonly string[]): boolean {
    return areIn(this.#freshness.state, targets);
  }

  /** Call it after the commit, because a process that starts to cache one of `targets` sends a signal first. Never rejects. */
  hasAll(targets: readonly string[]): boolean | Promise<boolean> {
    const freshness = this.#freshness;
    const added = targets.filter((name) => !this.#names.has(name) && this.#names.size < namesMax);
    for (const name of added) this.#names.add(name);
    if (added.length > 0 || this.#isOutdated) freshness.expire();
    // Writes to watched tables cause no further checks.
    else if (freshness.state !== undefined && !this.hadAll(targets)) return false;
    this.#isOutdated = false;
    const neededMs = freshness.beginRead();
    if (freshness.isBehind(neededMs)) return false;
    return (
      areIn(freshness.asOf(neededMs), targets) ||
      freshness.wait(neededMs, lifeMs).then((state) => areIn(state, targets))
    );
  }
}

function areIn(state: unknown, targets: readonly string[]): boolean {
  return state instanceof Set && targets.every((name) => state.has(name));
}

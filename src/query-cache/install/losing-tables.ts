/** Finds the tables whose triggers have cost clearly more than they saved, over all processes, for several windows in a row. This does no I/O. */
import { type TableFigures, triggerMsOf } from "../statistics/savings.ts";

type Figures = Readonly<Record<string, TableFigures>>;

const windowsMin = 3;
/** A table with fewer writes in a window costs too little to matter. */
const writesMin = 10;
const costFactor = 2;
/** Time that was avoided fades by this factor per window, so that a slow statement which repeats only once a minute keeps its tables. */
const fading = 0.8;
const fadedMsMin = 1;

export class LosingTables {
  /** This process's last window, with what is left of the time that earlier ones have avoided. */
  own: Figures = {};
  /** The worst comes first. */
  tables: readonly string[] = [];
  #streaks = new Map<string, number>();

  /** Starts a review. Returns false if the others' figures can't matter: a table that loses overall loses in some process, which acts on it. */
  addWindow(figures: Figures): boolean {
    const own = { ...figures };
    for (const [table, { avoided_ms }] of Object.entries(this.own))
      if (avoided_ms * fading > Math.max(fadedMsMin, figures[table]?.avoided_ms ?? 0))
        own[table] = { cost_ms: 0, writes: 0, ...figures[table], avoided_ms: avoided_ms * fading };
    this.own = own;
    return Object.values(own).some((each) => lossMsOf([each]) > 0);
  }

  /** Ends the review. */
  judge(others: readonly Figures[]): void {
    const losses = Object.entries(this.own)
      .filter(([, own]) => lossMsOf([own]) > 0)
      .map(([table, own]) => ({ table, ms: lossMsOf([own, ...others.flatMap((all) => all[table] ?? [])]) }))
      .filter(({ ms }) => ms > 0)
      .sort((a, b) => b.ms - a.ms);
    this.#streaks = new Map(losses.map(({ table }) => [table, (this.#streaks.get(table) ?? 0) + 1]));
    this.tables = [...this.#streaks].flatMap(([table, windows]) => (windows >= windowsMin ? [table] : []));
  }

  /** For a window whose figures are incomplete. */
  reset(): void {
    this.#streaks.clear();
    this.tables = [];
  }
}

/** Every process counts the same writes. */
function lossMsOf(processes: readonly TableFigures[]): number {
  const writes = processes.reduce((most, each) => Math.max(most, each.writes), 0);
  let lossMs = triggerMsOf(writes);
  for (const { cost_ms, avoided_ms } of processes) lossMs += cost_ms - costFactor * avoided_ms;
  return writes < writesMin ? 0 : lossMs;
}

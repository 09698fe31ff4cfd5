/** The parts of an attached driver, from the bottom up. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Parse } from "../analysis/parser.ts";
import type { CatchUpState, Follower } from "../follower.ts";
import { type Changed, Freshness } from "../freshness.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import type { QueryReader } from "../query-reader.ts";
import { SignalWatcher } from "../signals.ts";
import { Savings } from "../statistics/savings.ts";
import type { StrandedWriters } from "../stranded-writers.ts";
import { AttachedFollower, type AttachedState, type CatalogParts } from "./attached-follower.ts";
import { Budget } from "./budget.ts";
import type { SessionParts } from "./client-session.ts";
import { IoTurn } from "./io-turn.ts";
import { LocalResults } from "./local-results.ts";
import { LogChecks } from "./log-checks.ts";
import { StatementReader } from "./statement-reader.ts";
import { Statements } from "./statements.ts";
import { UnloggedTables } from "./unlogged-tables.ts";
import { UnwatchedReads } from "./unwatched-reads.ts";
import { WriteBarrier } from "./write-barrier.ts";

/** The parts that a query cache has with or without a driver. */
export interface SharedParts extends CatalogParts {
  readonly maxLagMs: number;
  readonly sizeBytesMax: number;
  /** These three serve `getOrSet`, whose results are in the cluster. */
  readonly follower: Follower;
  readonly freshness: Freshness<CatchUpState | RingcacheError>;
  readonly reader: QueryReader;
  readonly stranded: StrandedWriters;
  readonly installer: AutoInstaller | undefined;
}

/** The parts that keep the results in this process current. */
interface CatchUpParts {
  readonly savings: Savings;
  readonly budget: Budget;
  readonly results: LocalResults;
  readonly unlogged: UnloggedTables;
  readonly follower: AttachedFollower;
  readonly freshness: Freshness<AttachedState | RingcacheError>;
}

export interface AttachedParts extends CatchUpParts, SessionParts {
  readonly statements: Statements;
  readonly turn: IoTurn;
  readonly unwatched: UnwatchedReads;
  readonly reader: StatementReader;
}

/** A scheduled catch-up that takes longer has mostly waited, as for a connection or a busy event loop. */
const scheduledMsMax = 10;

export function createAttachedParts(shared: SharedParts, parse: Parse): AttachedParts {
  const { backend, installer, objects, signals, stranded, warnings } = shared;
  const { runtime } = backend.host;
  const local = createCatchUpParts(shared);
  const { budget, follower, freshness, results, savings, unlogged } = local;
  const barrier = new WriteBarrier(
    { backend, signals, unlogged, local: freshness, shared: shared.freshness },
    runtime,
  );
  const checks = new LogChecks({ objects, local, shared, unlogged, savings });
  const statements = new Statements(parse);
  const turn = new IoTurn();
  const unwatched = new UnwatchedReads({ installer, follower }, runtime);
  const reader = new StatementReader(
    {
      statements,
      results,
      freshness,
      signals,
      budget,
      warnings,
      savings,
      stranded,
      turn,
      onUnwatched(read, refusal) {
        // Triggers would only cost time until a catch-up has reached the cluster.
        if (freshness.state === undefined || !read.session.isPending(read.call)) return refusal;
        return unwatched.explain(read, refusal);
      },
    },
    runtime,
  );
  return { ...local, barrier, checks, statements, turn, unwatched, reader };
}

function createCatchUpParts(shared: SharedParts): CatchUpParts {
  const { backend, database, maxLagMs, signals, sizeBytesMax } = shared;
  const { handle, runtime } = backend.host;
  const savings = new Savings();
  const results = new LocalResults(sizeBytesMax, runtime);
  const budget = new Budget(runtime, (work, costMs) => savings.recordCatchUp(costMs, work === "rows"));
  const recordScheduled = (durationMs: number): void =>
    savings.recordCatchUp(Math.min(durationMs, scheduledMsMax), false);
  const unlogged = new UnloggedTables(
    {
      database,
      signals,
      onCheck: recordScheduled,
    },
    runtime,
  );
  const follower = new AttachedFollower(shared, results.clock, (reading, cursor) => {
    savings.recordReading(reading, cursor);
    unlogged.follow(reading.fingerprint);
  });
  const onSignal = (changed: Changed) => (): void => {
    budget.recordSignal();
    freshness.suspend(changed);
  };
  const watcher = new SignalWatcher(
    signals,
    {
      rows: onSignal("rows"),
      catalog: onSignal("catalog"),
      sync: onSignal("catalog"),
      clear: () => results.clear(),
    },
    handle.provisional?.started,
  );
  const freshness: CatchUpParts["freshness"] = new Freshness(
    follower,
    watcher,
    runtime,
    maxLagMs,
    (kind, durationMs) =>
      kind === "scheduled" ? recordScheduled(durationMs) : budget.spend(kind, durationMs),
  );
  return { savings, budget, results, unlogged, follower, freshness };
}

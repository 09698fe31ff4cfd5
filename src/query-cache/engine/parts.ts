/** The parts of a query cache, from the bottom up. Those of an attached driver are in `attach/parts.ts`. */
import type { RingcacheError } from "../../base/errors.ts";
import { machineMemoryBytes } from "../../base/machine.ts";
import type { Cache } from "../../library/cache.ts";
import type { QueryBackend } from "../../library/query-backend.ts";
import { versionSql } from "../analysis/definitions-sql.ts";
import type { SharedParts } from "../attach/parts.ts";
import { ChangeLog } from "../change-log.ts";
import { Database, type DatabaseTarget } from "../database.ts";
import { type CatchUpState, Follower } from "../follower.ts";
import { Freshness } from "../freshness.ts";
import { AutoInstaller, type InstallerParts } from "../install/auto-installer.ts";
import { Objects } from "../objects.ts";
import { QueryReader } from "../query-reader.ts";
import { QueryWarnings } from "../query-warnings.ts";
import { SharedPosition } from "../shared-position.ts";
import { Signals, SignalWatcher } from "../signals.ts";
import { StrandedWriters } from "../stranded-writers.ts";
import { isAuto, type TableChoice } from "../tables.ts";

export interface Settings {
  readonly target: DatabaseTarget;
  readonly tables: TableChoice;
  readonly maxLagMs: number;
  readonly sizeBytesMax: number;
}

export const defaultLimits = {
  maxLagMs: 1_000,
  get sizeBytesMax(): number {
    return Math.min(Math.floor(machineMemoryBytes() / 10), 64 * 1024 * 1024);
  },
};

const catchUpTimeoutMs = 5_000;

/** The installer's `takeWindow` and `sync` also cover an attachment, which the engine creates later. */
export function createParts(
  backend: QueryBackend<Cache>,
  { target, tables, maxLagMs, sizeBytesMax }: Settings,
  { takeWindow, sync }: Pick<InstallerParts, "takeWindow" | "sync">,
): SharedParts {
  const { host } = backend;
  const { runtime } = host;
  const objects = new Objects(target.schema);
  const database = new Database(target, runtime, catchUpTimeoutMs);
  const log = new ChangeLog(database, objects, tables, () => versionSql(objects, host.hasLevel11));
  const signals = new Signals(backend, log, target.schema);
  const warnings = new QueryWarnings(host, target.location, isAuto(tables));
  const installer = isAuto(tables)
    ? new AutoInstaller({ objects, warnings, database, takeWindow, sync }, tables, runtime)
    : undefined;
  const base = { backend, database, log, signals, objects, tables, installer, warnings };
  const follower = new Follower(base, new SharedPosition(backend));
  const watcher = new SignalWatcher(signals, {
    rows: () => freshness.suspend("rows"),
    catalog: () => freshness.suspend("catalog"),
  });
  const freshness = new Freshness<CatchUpState | RingcacheError>(follower, watcher, runtime, maxLagMs);
  const stranded = new StrandedWriters(host);
  const reader = new QueryReader({ host, freshness, warnings, stranded, installer });
  return { ...base, maxLagMs, sizeBytesMax, follower, freshness, stranded, reader };
}

/** What all connections of one door share. */

import type { Runtime } from "../../base/runtime.ts";
import type { Scheduler } from "../../base/scheduler.ts";
import type { CacheService } from "../../cache/cache-service.ts";
import type { Batch } from "../../cache/routing/batch.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Users } from "../../users/users.ts";
import type { Mastership } from "../cluster/mastership.ts";
import type { RingView } from "../cluster/ring-view.ts";
import type { CommandCounts } from "../registry/command-counts.ts";
import type { CommandTable } from "../registry/command-table.ts";
import type { BufferPool } from "../resp/buffer-pool.ts";
import type { RedisLimits } from "../resp/limits.ts";
import type { KeyTracking, Session } from "./session.ts";

export interface RedisContext {
  readonly door: CacheService;
  /** Undefined until the node has joined. */
  readonly ring: RingView | undefined;
  /** For a request that reads many keys in one turn; undefined if there is none (yet). */
  readonly reads: Batch | undefined;
  readonly log: Log;
  readonly runtime: Runtime;
  /** For requests that take long. */
  readonly scheduler: Scheduler;
  readonly limits: RedisLimits;
  readonly budget: BufferBudget;
  readonly commands: CommandTable;
  /** For replies. */
  readonly buffers: BufferPool;
  /** Where clients of Redis Cluster are served; undefined: nowhere. */
  readonly clusterPort: number | undefined;
  /** `--redis-cluster auto`: a connection becomes cluster-aware with its first cluster command. */
  readonly detectsClusterClients: boolean;
  /** Undefined until the node has joined. */
  readonly mastership: Mastership | undefined;
  /** Undefined: there are none, and everybody may do everything. */
  readonly users: Users | undefined;
  /** The changes of entries that subscribed clients hear of, in Redis's letters; see `redis/commands/pubsub/notifications.ts`. */
  readonly notify: string;
  /** Where this door listens, `host:port`, as a client sees it. */
  readonly host: string;
  readonly port: number;
  /** By id. */
  readonly sessions: ReadonlyMap<number, Session>;
  /** What clients have read that are told when it changes. */
  readonly tracked: KeyTracking;
  readonly statistics: Statistics;
  readonly counts: CommandCounts;
  /** Commands that are for tests only, DEBUG SLEEP, are there. */
  readonly debug: boolean;
}

/** Of the door at which a connection came in. */
export function portOf({ port, clusterPort }: RedisContext, atClusterDoor: boolean): number {
  return atClusterDoor ? clusterPort! : port;
}

export interface Statistics {
  /** On the runtime's monotonic clock. */
  readonly startedMs: number;
  /** Milliseconds since 1970. */
  readonly startedWallMs: number;
  connections: number;
  rejected: number;
  commands: number;
  bytesIn: number;
  bytesOut: number;
  /** Wrong passwords. */
  authFailures: number;
}

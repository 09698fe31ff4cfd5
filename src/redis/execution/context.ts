/** State shared by all connections of one Redis server. */

import type { Reword } from "../../base/option-names.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Scheduler } from "../../base/scheduler.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { CacheService } from "../../node/cache-service.ts";
import type { Batch } from "../../node/routing/batch.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Users } from "../../users/users.ts";
import type { Mastership } from "../cluster/mastership.ts";
import type { RingView } from "../cluster/ring-view.ts";
import type { CommandCounts } from "../registry/command-counts.ts";
import type { CommandTable } from "../registry/command-table.ts";
import type { BufferPool } from "../resp/buffer-pool.ts";
import type { RedisLimits } from "../resp/limits.ts";

export interface ServerContext {
  readonly service: CacheService;
  /** Undefined until the node has joined. */
  readonly ring: RingView | undefined;
  /** A batch for requests that read many keys in one tick; undefined while none is available. */
  readonly reads: Batch | undefined;
  readonly log: Log;
  readonly runtime: Runtime;
  /** Runs long requests in chunks. */
  readonly scheduler: Scheduler;
  readonly limits: RedisLimits;
  readonly budget: BufferBudget;
  readonly commands: CommandTable;
  /** The pool of reply buffers. */
  readonly buffers: BufferPool;
  /** The port for Redis Cluster clients; undefined if it is disabled. */
  readonly clusterPort: number | undefined;
  /** `--redis-cluster auto`: a connection becomes cluster-aware with its first cluster command. */
  readonly detectsClusterClients: boolean;
  /** Undefined until the node has joined. */
  readonly mastership: Mastership | undefined;
  /** Undefined if no users are configured, in which case every client has full access. */
  readonly users: Users | undefined;
  /** The enabled keyspace notifications, as `notify-keyspace-events` letters; see `redis/pubsub/notifications.ts`. */
  readonly notify: string;
  /** The host and port on which this server listens, as a client sees them. */
  readonly host: string;
  readonly port: number;
  readonly statistics: Statistics;
  readonly counts: CommandCounts;
  /** Present on the library's server, whose replies name options instead of flags. */
  readonly reword?: Reword | undefined;
  /** Whether FLUSHDB and FLUSHALL keep the library's entries, as on the server of `redisUrl()`. */
  readonly sparesLibrary?: boolean | undefined;
  /** Enables test-only commands (DEBUG SLEEP). */
  readonly debug: boolean;
}

/** The port on which a connection was accepted. */
export function portOf({ port, clusterPort }: ServerContext, isOnClusterPort: boolean): number {
  return isOnClusterPort ? clusterPort! : port;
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
  /** Login attempts with a wrong password. */
  authFailures: number;
}

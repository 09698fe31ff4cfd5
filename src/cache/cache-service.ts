/** What every front door needs of a node. Keys and values are bytes from the socket to the store and back. */

import type { RingcacheError } from "../base/errors.ts";
import type { Ring } from "../ring/ring.ts";
import type { Via } from "../telemetry/metrics/operations.ts";
import type { SlowLog } from "../telemetry/slow-log.ts";
import type { ScriptRunner } from "./keyspace/keyspace.ts";
import type { Request } from "./keyspace/operation.ts";
import type { Done } from "./protocol/answers.ts";
import type { NamespaceReport } from "./reports/namespace-report.ts";
import type {
  ClusterReport,
  ClusterWatcher,
  LookUpReport,
  OwnerReport,
  StatsReport,
  StatusReport,
} from "./reports/report.ts";
import type { SlowLogReport } from "./reports/slow-log-report.ts";
import type { StorageState } from "./reports/storage-state.ts";
import type { Batch } from "./routing/batch.ts";
import type { RuntimeConfig } from "./runtime-config.ts";
import type { Transactions } from "./transactions/transactions.ts";
import type { Filter } from "./watches/change.ts";
import type { Watcher } from "./watches/watcher.ts";

/** What a front door needs of a node. {@link CacheNode} implements it. */
export interface CacheService {
  readonly nodeId: string;
  /** Of the cluster. */
  readonly partitionCount: number;
  /** Undefined until the node has joined. */
  readonly transactions?: Transactions | undefined;
  /** Undefined until the node has joined. */
  readonly slowLog?: SlowLog | undefined;
  /** Undefined until the node has joined. */
  readonly runtimeConfig?: RuntimeConfig | undefined;
  /**
   * Throws NOT_READY, with the reason, unless this node serves and, since it joined, had its share of the partitions while no copy was
   * missing in the cluster.
   */
  requireReady(): void;
  /**
   * Carries the request out where its key is owned. Errors: DEADLINE_EXCEEDED, OVERLOADED, MEMORY_FULL, OPERATION_TOO_LARGE, CLOSED, LINK_LOST.
   * `deadlineMs`: at most this long from now; absent: the node's request deadline. `via`: as whose it is counted; absent: the library's.
   */
  execute(request: Request, done: Done, deadlineMs?: number, via?: Via): void;
  /** For many requests of one turn, the caller's own; undefined if there is none (yet). `via` is as of {@link execute}. */
  batch(via?: Via): Batch | undefined;
  /** Lets the node run Lua on its partitions. `setup` is called once it has joined. */
  serveScripts?(setup: ScriptSetup): void;
  owner(key: Buffer): OwnerReport;
  stats(): StatsReport;
  /** Undefined until the node has joined. */
  storageState(): StorageState | undefined;
  status(): StatusReport;
  /** In Prometheus's text format: everything that this node counts. */
  metrics(): Promise<string>;
  /** The whole cluster; asks its other nodes, for up to a second. */
  cluster(): Promise<ClusterReport>;
  /** Reads, hits and loads per namespace, summed over all members and clients. */
  namespaceUsage(): Promise<NamespaceReport>;
  /** The warnings of all members and clients, and the members that don't answer. */
  clusterWarnings(): Promise<readonly string[]>;
  /** The slow logs of all nodes, which it asks for up to a second. */
  slowOperations(): Promise<SlowLogReport>;
  /** Tells the watcher the state of the cluster, then what changes, until {@link unwatch}. Throws OVERLOADED and CLOSED. */
  watch(watcher: ClusterWatcher): Promise<void>;
  unwatch(watcher: ClusterWatcher): void;
  /** Tells what becomes of the entries whose keys begin like that, until it is closed. Throws UPGRADE_INCOMPLETE. */
  watchKeys(filter: Filter): Watcher;
  /** What only nodes of this platform can make of the text; the first holds, others do for as long as the secret is being replaced. Throws NOT_READY. */
  sign(text: string): readonly Buffer[];
  /** Where the HTTP doors of members are or were, as far as this node has seen: the last 1,024. */
  httpAddresses(): Iterable<string>;
  /**
   * A piece of a partition, which `decodePiece` reads, from whichever node owns it. `id`: that of the piece before; undefined: from the beginning. Throws NOT_READY, and
   * what `Ring.call` throws.
   */
  exportPartition(partition: number, id: string | undefined): Promise<Buffer>;
  /** Where a key is and how long it lives; doesn't count as a use of it. Errors as of {@link execute}. */
  lookUp(key: Buffer, done: LookedUp): void;
}

export type LookedUp = (error: RingcacheError | undefined, report: LookUpReport | undefined) => void;

export type ScriptSetup = (ring: Pick<Ring, "handle">) => ScriptRunner;

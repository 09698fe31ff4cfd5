/**
 * The interface between the client APIs and a node. Keys and values stay bytes from the socket to the store
 * and back.
 */

import type { RingcacheError } from "../base/errors.ts";
import type { ScriptRunner } from "../engine/keyspace/keyspace.ts";
import type { Request } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/results/result.ts";
import type { NamespaceReport } from "../reports/namespace-report.ts";
import type {
  ClusterReport,
  ClusterWatcher,
  LookUpReport,
  OwnerReport,
  StatsReport,
  StatusReport,
} from "../reports/report.ts";
import type { SlowLogReport } from "../reports/slow-log-report.ts";
import type { Ring } from "../ring/ring.ts";
import type { Via } from "../telemetry/metrics/operations.ts";
import type { SlowLog } from "../telemetry/slow-log.ts";
import type { JoinWait } from "./join-wait.ts";
import type { StorageState } from "./measurements/storage-state.ts";
import type { Done } from "./protocol/answers.ts";
import type { Batch } from "./routing/batch.ts";
import type { RuntimeConfig } from "./runtime-config.ts";
import type { Transactions } from "./transactions/transactions.ts";
import type { Filter } from "./watches/change.ts";
import type { Watcher } from "./watches/watcher.ts";

/** The node as the Redis server, the HTTP server and the library use it. {@link CacheNode} implements it. */
export interface CacheService {
  readonly nodeId: string;
  /** The number of partitions in the whole cluster. */
  readonly partitionCount: number;
  /** The default deadline of {@link execute}. */
  readonly requestDeadlineMs: number;
  /** Where servers hold data requests while the node is joining. Undefined afterwards, or if they don't wait. */
  readonly joinWait?: JoinWait | undefined;
  /** For `Removal`. */
  readonly sharesWindow: boolean;
  /** Undefined until the node has joined. */
  readonly transactions?: Transactions | undefined;
  /** Undefined until the node has joined. */
  readonly slowLog?: SlowLog | undefined;
  /** Undefined until the node has joined. */
  readonly runtimeConfig?: RuntimeConfig | undefined;
  /**
   * Throws NOT_READY, with the reason, unless this node is serving and, at some point since it joined, held
   * its share of the partitions while no replica was missing in the cluster.
   */
  requireReady(): void;
  /**
   * Executes the request on the owner of its key. Errors: DEADLINE_EXCEEDED, OVERLOADED, MEMORY_FULL,
   * OPERATION_TOO_LARGE, CLOSED, LINK_LOST.
   *
   * @param deadlineMs Relative to now. Default: the node's request deadline.
   * @param via The API that the request is counted under. Default: the library.
   */
  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number, via?: Via): void;
  /**
   * Creates a batch, owned by the caller, for executing many requests per tick. Undefined if batching isn't
   * available (yet). For `via`, see {@link execute}.
   */
  batch(via?: Via): Batch | undefined;
  /** Lets the node run Lua on its partitions. `setup` is called once the node has a ring. */
  serveScripts?(setup: ScriptSetup): void;
  owner(key: Buffer): OwnerReport;
  stats(): StatsReport;
  /** Undefined until the node has joined. */
  storageState(): StorageState | undefined;
  status(): StatusReport;
  /** All of this node's metrics, in the Prometheus text format. */
  metrics(): Promise<string>;
  /** A report on the whole cluster. Waits up to a second for the other nodes. */
  cluster(): Promise<ClusterReport>;
  /** Reads, hits and loads per namespace, summed over all members and clients. */
  namespaceUsage(): Promise<NamespaceReport>;
  /** The warnings of all members and clients, and the members that don't answer. */
  clusterWarnings(): Promise<readonly string[]>;
  /** The slow logs of all nodes. Waits up to a second for the other nodes. */
  slowOperations(): Promise<SlowLogReport>;
  /** Sends the watcher the cluster's state and then its changes, until {@link unwatch}. Throws OVERLOADED or CLOSED. */
  watch(watcher: ClusterWatcher): Promise<void>;
  unwatch(watcher: ClusterWatcher): void;
  /** Reports changes to the keys that match the filter, until the watcher is closed. */
  watchKeys(filter: Filter): Watcher;
  /**
   * Signatures of the text that only nodes of this cluster can compute. The first is the current one; the
   * others are valid while the secret is being rotated. Throws NOT_READY.
   */
  sign(text: string): readonly Buffer[];
  /** The last 1,024 HTTP addresses of current and former members that this node has seen. */
  httpAddresses(): Iterable<string>;
  /**
   * Fetches the next chunk of a partition's export from its owner, to be decoded with `decodeChunk`. `id`
   * comes from the previous chunk; undefined starts a new export. Throws NOT_READY and the errors of
   * `Ring.call`.
   */
  exportPartition(partition: number, id: string | undefined): Promise<Buffer>;
  /** Reports a key's location and TTL without counting as a use of the key. Same errors as {@link execute}. */
  lookUp(key: Buffer, done: LookedUp): void;
}

export type LookedUp = (error: RingcacheError | undefined, report: LookUpReport | undefined) => void;

export type ScriptSetup = (ring: Ring) => ScriptRunner;

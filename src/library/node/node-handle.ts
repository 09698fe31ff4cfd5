/**
 * The boundary between the library and its node. `DirectNode` calls a node on the application's thread, and
 * `ThreadNode` exchanges messages with one on its own thread.
 */
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import type { CacheNode } from "../../node/node.ts";
import type { Done } from "../../node/protocol/answers.ts";
import type { LocalReads } from "../../node/routing/local-reads.ts";
import type { Filter } from "../../node/watches/change.ts";
import type { Watcher } from "../../node/watches/watcher.ts";
import type { HandoverProgress } from "../../process/shutdown-signals.ts";
import type { StatusReport } from "../../reports/report.ts";
import type { UnsavedReport } from "../../reports/unsaved-report.ts";
import type { StrandedNode } from "../../ring/membership/stranded.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Namespaces } from "../../telemetry/metrics/namespaces.ts";
import type { Spans } from "../../telemetry/tracing.ts";
import type { NearCache } from "../near/near-cache.ts";
import type { UnconfirmedWrites } from "../options/unconfirmed-writes.ts";
import type { CallBudget } from "./call-budget.ts";
import type { Joining } from "./joining.ts";

/** The properties of the node that the library reads synchronously. */
export interface NodeFacts {
  readonly nodeId: string;
  readonly clusterName: string;
  /** Equal for all nodes of one cluster. */
  readonly clusterId: string;
  readonly partitionCount: number;
  readonly featureLevel: number;
  /** See `sharesWindow` in `node/partition-host/window-handover.ts`. */
  readonly sharesWindow: boolean;
  /** See `CacheNode.isLast`. */
  readonly isLast: boolean;
  readonly drainTimeoutMs: number;
  /** Infinity if the slow log is disabled. */
  readonly slowLogThresholdMs: number;
  readonly stranded?: StrandedNode | undefined;
}

export type KeyWatcher = Pick<Watcher, "next" | "close">;

/**
 * The role of a node whose process may be a short command. The node starts only when it is used: as a client if the cluster has
 * a member, and otherwise as a member.
 */
export interface ProvisionalRole {
  /** Resolves once the node has joined, or has started in its lasting role. Optional work waits for it, so as not to start the node. */
  readonly started: Promise<void>;
  /** Resolves with true if the node hasn't joined, and the cluster has had no member at some time since the call. */
  isAlone(): Promise<boolean>;
  /** Gives the node its lasting role. Once this resolves, `joining` refers to that. */
  settle(): Promise<void>;
  isSettled(): boolean;
}

/** A lock that this process holds. `key` and `holder` are bytes as Latin-1. */
export interface HeldLock {
  readonly key: string;
  readonly holder: string;
  readonly ttlMs: number;
  /** See `Lease.confirmedAtMs`. */
  readonly confirmedAtMs: number;
}

export interface NodeHandle extends HandoverProgress {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly requestDeadlineMs: number;
  readonly namespaces: Namespaces;
  readonly writes: UnconfirmedWrites;
  readonly calls: CallBudget;
  /** Undefined once the node has joined. */
  readonly joining: Joining | undefined;
  readonly provisional?: ProvisionalRole | undefined;
  /** Absent if the node is on another thread. Throws NOT_READY until it has joined. */
  readonly node?: CacheNode;
  /** Synchronous reads of local entries. Like `near` and `spans`, undefined if unavailable or disabled. */
  readonly ownReads: LocalReads | undefined;
  readonly near: NearCache | undefined;
  readonly spans: Spans | undefined;
  /** See `CacheNode.loss`. Valid only while the process exits. */
  readonly loss: RingcacheError | undefined;

  /** Like `CacheNode.execute`, but waits for the node to join, and names the node as the holder of a load. */
  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number): void;
  /** Sends the queued requests and delivers the results that have arrived, without waiting for the event loop. */
  poll(): void;
  /** Puts the node on standby after a signal; it keeps executing operations. Stops a first join that is pending. */
  drain(): Promise<void>;
  /** Leaves the ring and releases the node's resources. Later calls fail with CLOSED. */
  leave(): Promise<void>;
  /**
   * Has the node's thread renew the lock if this thread is blocked, for a limited time or until the returned function is
   * called. `renewed` gets the time at which each such renewal was sent. Absent if the node has no thread.
   */
  keepLock?(lock: HeldLock, renewed: (atMs: number) => void): () => void;
  /** See `Cache.redisUrl`. Absent if the node has no Redis server. */
  readonly redisUrl?: (() => Promise<string>) | undefined;

  // The properties and methods below require a node that has joined.

  readonly facts: NodeFacts;
  /** The living members and clients, including this node. */
  readonly nodeCount: number;
  watchKeys(filter: Filter): KeyWatcher;
  /** Whether this node is a client and no member accepts a connection within `timeoutMs`. */
  areMembersDown(timeoutMs: number): Promise<boolean>;
  /** Adds a call that consists of several operations to the slow log. */
  logSlow(command: string, key: Uint8Array, durationMs: number): void;
  /** See `readyOrVanished`. */
  whenReady(): Promise<void>;
  status(): Promise<StatusReport>;
  metrics(): Promise<string>;
  /** See `collectUnsaved`. */
  unsaved(): Promise<readonly UnsavedReport[]>;
}

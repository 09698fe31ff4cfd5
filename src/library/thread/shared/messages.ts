/**
 * The messages between an application's thread and its node's. Operations travel as bytes (`operations-wire.ts`), and
 * everything else as objects, all through one port and therefore in one order.
 */

import type { Change, Filter } from "../../../node/watches/change.ts";
import type { ExitStep } from "../../../process/process-exit.ts";
import type { StatusReport } from "../../../reports/report.ts";
import type { UnsavedReport } from "../../../reports/unsaved-report.ts";
import type { LogLevel } from "../../../telemetry/log-events.ts";
import type { LibraryReadings } from "../../../telemetry/metrics/namespaces.ts";
import type { QueryCacheStatus } from "../../../telemetry/metrics/query-metrics.ts";
import type { Attributes } from "../../../telemetry/tracing.ts";
import type { HeldLock, NodeFacts } from "../../node/node-handle.ts";
import type { NetworkDefaults } from "./network-defaults.ts";
import type { SentError } from "./sent-error.ts";

/** The application's calls, other than operations. Each can be repeated on a new thread. */
export interface NodeCalls {
  status(): Promise<StatusReport>;
  metrics(): Promise<string>;
  whenReady(): Promise<void>;
  unsaved(): Promise<readonly UnsavedReport[]>;
  areMembersDown(timeoutMs: number): Promise<boolean>;
  /** See `NearReader.whenLeased`. */
  renewLease(partition: number): Promise<void>;
  logSlow(command: string, key: Uint8Array, durationMs: number): Promise<void>;
  /** Opens the watch if it is new. Resolves with at least one change, or with none once the watch is closed. */
  nextChanges(watch: number, filter: Filter): Promise<readonly Change[]>;
  closeWatch(watch: number): Promise<void>;
  /** Resolves when the Redis server listens, which it also does if the join is stuck. */
  redisPort(): Promise<number>;
  /** `hasJoined`: the cache has joined, perhaps on an earlier thread, so a running join is finished first. */
  drain(hasJoined: boolean): Promise<void>;
  leave(): Promise<void>;
}

/** A periodic report of the counters and near-cache hits that the application's thread has recorded. */
export interface Usage {
  readonly type: "usage";
  readonly readings: LibraryReadings;
  /** The near-cache hits since the last report, as parallel arrays. */
  readonly partitions: readonly number[];
  readonly hashes: readonly number[];
}

/** See `NodeHandle.keepLock`. Its times, and that of `lockRenewed`, are on the application's monotonic clock. */
export interface KeepLock {
  readonly type: "keepLock";
  readonly id: number;
  readonly lock: HeldLock;
  readonly sentAtMs: number;
}

export type ToNode =
  | ArrayBuffer
  | Usage
  | KeepLock
  | { readonly type: "dropLock"; readonly id: number }
  | { readonly type: "queryCaches"; readonly statuses: readonly QueryCacheStatus[] }
  /** The application has read results of this size since its last such message. */
  | { readonly type: "read"; readonly sizeBytes: number }
  | { readonly type: "network"; readonly defaults: NetworkDefaults }
  | { readonly type: "call"; readonly id: number; readonly method: keyof NodeCalls; readonly args: unknown[] }
  /** The application's thread is blocked until the step's {@link Flag} is set. */
  | { readonly type: "exit"; readonly step: ExitStep };

/** An ended span. Times are in Unix milliseconds. */
export interface SpanRecord {
  readonly name: string;
  readonly attributes: Attributes;
  readonly error: string | undefined;
  readonly startMs: number;
  readonly endMs: number;
  readonly children: readonly SpanRecord[];
}

/** A message that is dropped if the application doesn't keep up. */
export type Notice =
  | {
      readonly type: "log";
      readonly level: LogLevel;
      readonly fields: object;
      readonly err?: SentError;
      readonly message: string;
    }
  | {
      readonly type: "warning";
      readonly name: string;
      readonly message: string;
      readonly code: string | undefined;
      readonly detail: string | undefined;
    }
  | { readonly type: "serverSpan"; readonly context: Uint8Array; readonly span: SpanRecord };

export type FromNode =
  | ArrayBuffer
  | Notice
  /** The thread's first message. */
  | { readonly type: "started" }
  | {
      readonly type: "joining";
      readonly isStuck: boolean;
      readonly error: SentError;
      readonly refusal: SentError | undefined;
      readonly obstacle: SentError | undefined;
    }
  /** `table` is the memory of the `ValidityTable`, if there is a near cache. */
  | {
      readonly type: "joined";
      readonly facts: NodeFacts;
      readonly nodeCount: number;
      readonly table: SharedArrayBuffer | undefined;
    }
  | { readonly type: "facts"; readonly facts: NodeFacts; readonly nodeCount: number }
  | { readonly type: "queryCachesWanted" }
  | { readonly type: "lockRenewed"; readonly id: number; readonly atMs: number }
  /** The node has left with unsaved entries while the process exits. */
  | { readonly type: "lost"; readonly error: SentError }
  | { readonly type: "stalled"; readonly isStalled: boolean }
  /** Precedes the result of the operation with this ID. */
  | { readonly type: "clientSpan"; readonly id: number; readonly span: SpanRecord }
  | { readonly type: "reply"; readonly id: number; readonly value?: unknown; readonly error?: SentError };

/** Indexes of the integers in shared memory, through which the threads communicate without an event loop. */
export const Flag = {
  /** The node's thread sets `drain` and `leave` to 1 when that `ExitStep` has finished or can't finish. */
  drain: 0,
  leave: 1,
  /** Changes whenever the handover advances. */
  progress: 2,
  /** The number of notices that have been sent and not yet read. */
  unreadNotices: 3,
} as const;

export function newFlags(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(Object.keys(Flag).length * Int32Array.BYTES_PER_ELEMENT));
}

/**
 * The messages between an application's thread and its node's. Operations travel as bytes (`operations-wire.ts`), and
 * everything else as objects, all through one port and therefore in one order.
 */
import { type ErrorCode, isError, messageOf, type Outcome, RingcacheError } from "../../../base/errors.ts";
import type { StatusReport } from "../../../cache/reports/report.ts";
import type { Change, Filter } from "../../../cache/watches/change.ts";
import type { LogLevel } from "../../../telemetry/log-events.ts";
import type { NamespaceReading } from "../../../telemetry/metrics/namespaces.ts";
import type { Attributes } from "../../../telemetry/tracing.ts";
import type { NodeFacts } from "../../node/node-handle.ts";

/** The application's calls, other than operations. Each can be repeated on a new thread. */
export interface NodeCalls {
  status(): Promise<StatusReport>;
  metrics(): Promise<string>;
  whenReady(): Promise<void>;
  areMembersDown(timeoutMs: number): Promise<boolean>;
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

/** What the application has done without its node. */
export interface Usage {
  readonly type: "usage";
  readonly namespaces: readonly NamespaceReading[];
  /** The near cache's hits since the last report: the partitions, and for each the key's hash, if its owner has told it. */
  readonly partitions: readonly number[];
  readonly hashes: readonly (number | undefined)[];
}

export type ToNode =
  | ArrayBuffer
  | Usage
  | { readonly type: "call"; readonly id: number; readonly method: keyof NodeCalls; readonly args: unknown[] }
  /** The application's thread is blocked until {@link Flag.hasLeft} is set, and reads no more messages. */
  | { readonly type: "exit" };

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
  | { readonly type: "log"; readonly level: LogLevel; readonly fields: object; readonly message: string }
  | {
      readonly type: "warning";
      readonly name: string;
      readonly message: string;
      readonly code: string | undefined;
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
  | { readonly type: "stalled" }
  /** Precedes the result of the operation with this ID. */
  | { readonly type: "clientSpan"; readonly id: number; readonly span: SpanRecord }
  | { readonly type: "reply"; readonly id: number; readonly value?: unknown; readonly error?: SentError };

/** Indexes of the shared integers that work without an event loop. */
export const Flag = {
  /** The node's thread sets it to 1 when waiting for it at exit is no longer useful. */
  hasLeft: 0,
  /** The number of notices that have been sent and not yet read. */
  unreadNotices: 1,
} as const;

export function newFlags(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(Object.keys(Flag).length * Int32Array.BYTES_PER_ELEMENT));
}

/** Structured cloning would lose an error's class and properties. */
export interface SentError {
  readonly message: string;
  readonly code: string | undefined;
  /** Present for a `RingcacheError`. */
  readonly outcome: Outcome | undefined;
  readonly cause: SentError | undefined;
}

const causesMax = 4;

export function sentErrorOf(thrown: unknown, depth = 0): SentError {
  const { code, cause } = (isError(thrown) ? thrown : {}) as { code?: unknown; cause?: unknown };
  return {
    message: messageOf(thrown),
    code: typeof code === "string" ? code : undefined,
    outcome: thrown instanceof RingcacheError ? thrown.outcome : undefined,
    cause: cause === undefined || depth === causesMax ? undefined : sentErrorOf(cause, depth + 1),
  };
}

/** An error of another class becomes the cause of an INTERNAL one. */
export function errorOf(sent: SentError): RingcacheError {
  const error = restored(sent);
  if (error instanceof RingcacheError) return error;
  return new RingcacheError("INTERNAL", error.message, { cause: error, outcome: "unknown" });
}

function restored({ message, code, outcome, cause: sentCause }: SentError): Error {
  const cause = sentCause && restored(sentCause);
  if (outcome !== undefined) return new RingcacheError(code as ErrorCode, message, { cause, outcome });
  return Object.assign(new Error(message, cause && { cause }), code !== undefined && { code });
}

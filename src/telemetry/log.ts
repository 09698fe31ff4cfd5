/** The logger interface that ringcache uses. It is compatible with pino: fields first, then the message. */

import { messageOf } from "../base/errors.ts";
import type { Reword } from "../base/option-names.ts";
import type { LogEvent, LogLevel, logEvents } from "./log-events.ts";

type Events = typeof logEvents;
type PartitionMap<E extends LogEvent> = Events[E]["fields"];

/** The object logged for one event: its name, and the fields that the catalog lists for it. */
type FieldsOf<E extends LogEvent> = { readonly event: E } & {
  readonly [F in keyof PartitionMap<E> as F extends `${string}?` ? never : F]: unknown;
} & { readonly [F in keyof PartitionMap<E> as F extends `${infer Name}?` ? Name : never]?: unknown };

/** The events that may be logged at a level. */
export type LogFields<L extends LogLevel> = {
  [E in LogEvent]: Events[E]["level"] extends L ? FieldsOf<E> : never;
}[LogEvent];

export interface Log {
  debug(fields: LogFields<"debug">, message: string): void;
  info(fields: LogFields<"info">, message: string): void;
  warn(fields: LogFields<"warn">, message: string): void;
  error(fields: LogFields<"error">, message: string): void;
}

/** For passing on fields that were checked where they were logged. */
export type UntypedLog = Record<LogLevel, (fields: object, message: string) => void>;

/** The lowest level that is logged. */
export type LogThreshold = LogLevel | "silent";

/** Changes the level of a running node's log. */
export interface LogControl {
  readonly initial: LogThreshold;
  set(level: LogThreshold): void;
}

export const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {} };

/** The `error` of these events was thrown by the application. */
const applicationFailures: readonly LogEvent[] = ["hook-failed", "listener-failed"];

/** Applies `reword` to each line's message and `error`. */
export function reworded(log: Log, reword: Reword): Log {
  const at =
    (level: LogLevel) =>
    (fields: { event: LogEvent; error?: unknown }, message: string): void => {
      const { event, error } = fields;
      const isOurs = typeof error === "string" && !applicationFailures.includes(event);
      (log as UntypedLog)[level](isOurs ? { ...fields, error: reword(error) } : fields, reword(message));
    };
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}

const internalErrorKindsMax = 100;

/**
 * Counts the internal errors that a node survives. Only the first of each kind is logged, because an error
 * may recur with every request.
 */
export class InternalErrors {
  count = 0;
  readonly #kinds = new Set<string>();

  /** Counts the error, and returns whether it is the first of its kind. */
  add(thrown: unknown): boolean {
    this.count++;
    const kind = messageOf(thrown);
    if (this.#kinds.has(kind) || this.#kinds.size >= internalErrorKindsMax) return false;
    this.#kinds.add(kind);
    return true;
  }
}

/**
 * Wraps an application's logger. If it throws or returns a rejected promise, only that log line is lost. The
 * first such failure emits a process warning.
 */
export function guarded(log: Log): Log {
  const internalErrors = new InternalErrors();
  let hasFailed = false;
  const failed = (thrown: unknown): void => {
    if (!hasFailed) process.emitWarning(`the logger passed to ringcache threw: ${messageOf(thrown)}`);
    hasFailed = true;
  };
  const guard =
    <A extends unknown[]>(write: (...args: A) => unknown) =>
    (...args: A): void => {
      try {
        const result = write(...args);
        if (result instanceof Promise) result.catch(failed);
      } catch (thrown) {
        failed(thrown);
      }
    };
  return {
    debug: guard((fields, message) => log.debug(fields, message)),
    info: guard((fields, message) => log.info(fields, message)),
    warn: guard((fields, message) => log.warn(fields, message)),
    error: guard((fields, message) => {
      if (fields.event !== "defect-survived" || internalErrors.add(fields.err))
        return log.error(fields, message);
    }),
  };
}

/** The log of an application that passes none. Each kind of lasting fault becomes one process warning, and the rest is dropped. */
import { messageOf, stackOf } from "../base/errors.ts";
import { rewordFor } from "../base/option-names.ts";
import { type Runtime, systemRuntime, type Timer } from "../base/runtime.ts";
import { type LastingFault, lastingFaults } from "./lasting-faults.ts";
import type { Log } from "./log.ts";
import type { LogEvent } from "./log-events.ts";

/** Longer than a restart or failover of the coordination store. */
const lastingMs = 30_000;
/** In multiples of `recursWithinMs`. */
const recurringFor = 2.5;

interface Fields {
  readonly event: LogEvent;
  readonly error?: unknown;
  readonly err?: unknown;
  readonly members?: unknown;
  readonly setting?: unknown;
  readonly what?: unknown;
  readonly bucket?: unknown;
}

export class FaultWarnings implements Log {
  readonly #runtime: Runtime;
  readonly #warned = new Set<LogEvent>();
  /** By the event that ends the fault, and its subject. */
  readonly #timers = new Map<string, Timer>();
  readonly #series = new Map<LogEvent, { readonly firstAtMs: number; readonly lastAtMs: number }>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  debug(): void {}

  info(fields: Fields): void {
    const key = timerKeyOf(fields.event, fields);
    this.#timers.get(key)?.cancel();
    this.#timers.delete(key);
  }

  warn(fields: Fields, message: string): void {
    const { event, members } = fields;
    const fault = lastingFaults[event];
    if (fault === undefined || this.#warned.has(event)) return;
    const { endsWith, recursWithinMs } = fault;
    const emit = (): void => this.#emit(fault, fields, message);
    if (endsWith === undefined) {
      if (recursWithinMs === undefined || this.#keepsRecurring(event, recursWithinMs)) emit();
    } else if (Array.isArray(members) && members.length === 0) this.info(fields);
    else {
      const key = timerKeyOf(endsWith, fields);
      if (!this.#timers.has(key)) this.#timers.set(key, this.#runtime.after(lastingMs, emit));
    }
  }

  error(fields: Fields, message: string): void {
    this.warn(fields, message);
  }

  #keepsRecurring(event: LogEvent, withinMs: number): boolean {
    const nowMs = this.#runtime.monotonicMs();
    const series = this.#series.get(event);
    const firstAtMs = series !== undefined && nowMs - series.lastAtMs <= withinMs ? series.firstAtMs : nowMs;
    this.#series.set(event, { firstAtMs, lastAtMs: nowMs });
    return nowMs - firstAtMs >= recurringFor * withinMs;
  }

  #emit({ code, remedy }: LastingFault, { event, err, error = err ?? "" }: Fields, message: string): void {
    if (this.#warned.has(event)) return;
    this.#warned.add(event);
    const cause = messageOf(error);
    const text = message.includes(cause) ? message : `${message} (${cause})`;
    const stack = code === "RINGCACHE_INTERNAL" ? stackOf(err) : undefined;
    emitWarning(remedy === undefined ? text : `${text.replace(/\.$/, "")}. ${remedy}`, code, stack);
  }
}

function timerKeyOf(event: LogEvent, { setting, what, bucket }: Fields): string {
  return `${event} ${setting ?? what ?? bucket}`;
}

export const defaultLog: Log = new FaultWarnings(systemRuntime);

/** For a fault that its log event alone doesn't identify as lasting. */
export function warnUnlessLogged(log: Log, message: string, code: string): void {
  if (log === defaultLog) emitWarning(message, code);
}

function emitWarning(message: string, code: string, detail?: string): void {
  process.emitWarning(rewordFor()(message), { type: "RingcacheWarning", code, detail });
}

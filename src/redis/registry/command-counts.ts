/** Per-command call counts, durations and failures of one Redis server, for INFO. */
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { Refusals } from "./refusals.ts";

const errorCodesMax = 128;

/**
 * The first calls of a command, up to this number, are all timed, and then one in this many. Reading the
 * clock for every call would slow commands down.
 */
const timedEvery = 16;
/** The shortest interval over which a rate is measured. */
const rateMsMin = 1_000;

export class CommandCount {
  calls = 0;
  /** Calls refused before execution. */
  rejected = 0;
  failed = 0;
  timedCalls = 0;
  timedMs = 0;

  /** Average microseconds on this node's main thread, estimated from the timed calls. */
  get usPerCall(): number {
    return this.timedCalls === 0 ? 0 : (this.timedMs * 1_000) / this.timedCalls;
  }

  /** Records `calls` calls that took `tookMs` in total. */
  add(calls: number, tookMs: number): void {
    this.calls += calls;
    this.timedCalls += calls;
    this.timedMs += tookMs;
  }

  reset(): void {
    this.calls = this.rejected = this.failed = this.timedCalls = this.timedMs = 0;
  }
}

export class CommandCounts {
  /** By full name. */
  readonly #commands = new Map<string, CommandCount>();
  /** Error replies by their first word, as in `ERR syntax error`. */
  readonly errors = new Map<string, number>();
  readonly runtime: Runtime;
  readonly refusals: Refusals;
  #errorCount = 0;
  /** The last sample of the command count, from which {@link rate} is computed. */
  #last: { readonly atMs: number; readonly commands: number };
  #rate = 0;

  constructor(runtime: Runtime, log: Log) {
    this.refusals = new Refusals(log);
    this.runtime = runtime;
    this.#last = { atMs: runtime.monotonicMs(), commands: 0 };
  }

  of(name: string): CommandCount {
    let count = this.#commands.get(name);
    if (count === undefined) {
      count = new CommandCount();
      this.#commands.set(name, count);
    }
    return count;
  }

  /** Wraps the handlers, which are keyed by full name, so that their calls are counted. */
  counting<Call>(handlers: Readonly<Record<string, (call: Call) => void>>): typeof handlers {
    return Object.fromEntries(
      Object.entries(handlers).map(([name, handler]) => [name, this.#counting(handler, this.of(name))]),
    );
  }

  #counting<Call>(handler: (call: Call) => void, count: CommandCount): typeof handler {
    return (call) => {
      const { calls } = count;
      count.calls++;
      if (calls > timedEvery && calls % timedEvery !== 0) {
        handler(call);
        return;
      }
      const startedMs = this.runtime.monotonicMs();
      handler(call);
      count.timedCalls++;
      count.timedMs += this.runtime.monotonicMs() - startedMs;
    };
  }

  /** The names and counts of commands that were called or rejected at least once. */
  get used(): readonly (readonly [string, CommandCount])[] {
    return [...this.#commands].filter(([, { calls, rejected }]) => calls + rejected > 0);
  }

  /** The total number of error replies. */
  get errorCount(): number {
    return this.#errorCount;
  }

  /**
   * Counts the errors written to `out` since the last call, and attributes them to the command `name` if it
   * is given.
   */
  takeErrors(out: ReplyWriter, name: string | undefined): void {
    const { errors, lastError } = out;
    const errorCode = lastError.split(" ", 1)[0]!;
    this.refusals.note(lastError, name);
    out.errors = 0;
    out.lastError = "";
    this.#errorCount += errors;
    // Scripts can make up error codes.
    if (this.errors.has(errorCode) || (this.errors.size < errorCodesMax && /^\w{1,32}$/.test(errorCode)))
      this.errors.set(errorCode, (this.errors.get(errorCode) ?? 0) + errors);
    if (name !== undefined) this.of(name).failed++;
  }

  /** The recent rate in commands per second. `commands` is the total so far. */
  rate(commands: number): number {
    const nowMs = this.runtime.monotonicMs();
    const passedMs = nowMs - this.#last.atMs;
    if (passedMs >= rateMsMin) {
      this.#rate = Math.round(((commands - this.#last.commands) * 1_000) / passedMs);
      this.#last = { atMs: nowMs, commands };
    }
    return this.#rate;
  }

  reset(): void {
    for (const count of this.#commands.values()) count.reset();
    this.errors.clear();
  }
}

/** Counts the requests of a batch, and divides the batch's duration evenly among them. */
export class BatchCounts {
  readonly #counts: CommandCounts;
  /** Call counts, with one entry for each sequence of consecutive calls to the same command. */
  #runs: { readonly name: string; calls: number }[] = [];
  #count = 0;
  #startedMs = 0;

  constructor(counts: CommandCounts) {
    this.#counts = counts;
  }

  /** Returns the monotonic time, as does {@link end}. */
  begin(): number {
    this.#startedMs = this.#counts.runtime.monotonicMs();
    return this.#startedMs;
  }

  /** `out` contains the request's reply if it has been written already. */
  add(name: string, out: ReplyWriter): void {
    const last = this.#runs.at(-1);
    if (last?.name === name) last.calls++;
    else this.#runs.push({ name, calls: 1 });
    this.#count++;
    if (out.errors > 0) this.#counts.takeErrors(out, name);
  }

  end(): number {
    const nowMs = this.#counts.runtime.monotonicMs();
    const eachMs = (nowMs - this.#startedMs) / this.#count;
    for (const { name, calls } of this.#runs) this.#counts.of(name).add(calls, calls * eachMs);
    this.#runs = [];
    this.#count = 0;
    return nowMs;
  }
}

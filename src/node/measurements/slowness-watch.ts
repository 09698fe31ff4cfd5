/**
 * Measures for how much of the time this node's thread can't run, and warns if that keeps delaying other nodes. A timer
 * probes the thread at fixed times, and each probe that runs late stands for one interval of stall. Adding up the delays
 * instead would miss most stalls that are shorter than the interval.
 *
 * The control group's throttling counts too if it is longer. Linux leaves each core about 1 ms of an exhausted quota, which
 * is enough for most probes, but not for a node's work.
 */
import type { Throttling } from "../../base/cgroups.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { SlownessCause, SlownessReading } from "../../telemetry/metrics/snapshot.ts";

/** The default period of a CPU limit. */
const quotaPeriodMs = 100;
/** Advancing by the golden section of {@link quotaPeriodMs} spreads the probes evenly over it. */
const probeEveryMs = 761.8;
/** Above the timer resolution of Windows, and ordinary garbage collections. */
const lateMsMin = 20;
const periodMs = 10_000;
const stalledShareMin = 0.2;
/** The warning begins after this many slow periods in a row. One pause, however long, falls into one period. */
const periodsToBegin = 3;
const periodsToEnd = 2;

const explanations: Readonly<Record<SlownessCause, string>> = {
  cpu_limit: "its CPU limit throttles it; raise or remove the limit",
  event_loop: "its event loop is busy; shorten the work that blocks it",
  paused:
    "its process is paused, or waits for a CPU or a synchronous call; check the machine's load and swap",
};

export interface SlownessWatchOptions {
  readonly node: string;
  readonly runtime: Runtime;
  readonly log: Log;
  throttling(): Throttling;
  threadCpuMs(): number;
  /** The total number of operations that this node has executed as their owner. */
  executed(): number;
  /** Whether there are other members or clients. */
  isShared(): boolean;
}

/** Running totals, or their growth over some time. */
type Totals = Readonly<Record<"elapsedMs" | "stalledMs" | "throttledMs" | "cpuMs" | "executed", number>>;

export class SlownessWatch {
  readonly #options: SlownessWatchOptions;
  /** The totals at the boundaries of the latest periods, oldest first. */
  #marks: readonly Totals[] = [];
  #stalledMs = 0;
  #throttledMs = 0;
  #throttling: Throttling = { durationMs: 0, periods: 0 };
  #finding: { readonly cause: SlownessCause; readonly warning: string } | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: SlownessWatchOptions) {
    this.#options = options;
  }

  /** Must be called once the node is ready, because a start is expected to use all the CPU time that it gets. */
  start(): void {
    const { runtime } = this.#options;
    // A simulated node has no thread of its own.
    if (this.#isClosed || runtime.loopBusyMs === undefined) return;
    this.#throttling = this.#options.throttling();
    this.#marks = [this.#totals()];
    this.#schedule(runtime.monotonicMs() + probeEveryMs);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  read(): SlownessReading {
    return { stalledMs: this.#stalledMs, cause: this.#finding?.cause ?? null };
  }

  warnings(): readonly string[] {
    return this.#finding === undefined ? [] : [this.#finding.warning];
  }

  #schedule(dueAtMs: number): void {
    const { runtime } = this.#options;
    this.#timer = runtime.after(dueAtMs - runtime.monotonicMs(), () => {
      const nowMs = runtime.monotonicMs();
      const lateProbes = Math.max(Math.ceil((nowMs - dueAtMs - lateMsMin) / probeEveryMs), 0);
      this.#stalledMs += lateProbes * probeEveryMs;
      this.#schedule(dueAtMs + Math.max(lateProbes, 1) * probeEveryMs);
      if (nowMs - this.#marks.at(-1)!.elapsedMs >= periodMs) this.#endPeriod();
    });
  }

  #totals(): Totals {
    const { runtime, threadCpuMs, executed } = this.#options;
    return {
      elapsedMs: runtime.monotonicMs(),
      stalledMs: this.#stalledMs,
      throttledMs: this.#throttledMs,
      cpuMs: threadCpuMs(),
      executed: executed(),
    };
  }

  #countThrottling(): void {
    const [before, now] = [this.#throttling, this.#options.throttling()];
    const { elapsedMs, stalledMs } = between(this.#marks.at(-1)!, this.#totals());
    // The duration counts each core, so it can exceed the periods in which it arose.
    const periodsMs = (now.periods - before.periods) * quotaPeriodMs;
    const throttledMs = Math.max(Math.min(now.durationMs - before.durationMs, periodsMs, elapsedMs), 0);
    this.#throttling = now;
    this.#throttledMs += throttledMs;
    this.#stalledMs += Math.max(throttledMs - stalledMs, 0);
  }

  #endPeriod(): void {
    const { node, log, isShared } = this.#options;
    this.#countThrottling();
    const marks = [...this.#marks.slice(-periodsToBegin), this.#totals()];
    this.#marks = marks;
    const areSlow = marks.slice(1).map((mark, i) => shareOf(between(marks[i]!, mark)) >= stalledShareMin);
    const wasSlow = this.#finding !== undefined;
    const isSlow = wasSlow
      ? areSlow.slice(-periodsToEnd).includes(true)
      : areSlow.filter(Boolean).length === periodsToBegin;
    const recent = between(marks[0]!, marks.at(-1)!);
    this.#finding = undefined;
    // A node without requests delays nobody, and some systems defer the timers of an idle process.
    if (!isSlow || recent.executed === 0 || !isShared()) return;
    const cause = causeOf(recent);
    const stalledPercent = Math.round(100 * shareOf(recent));
    const warning = `${node} is stalled ${stalledPercent}% of the time, which delays other nodes: ${explanations[cause]}`;
    this.#finding = { cause, warning };
    if (!wasSlow) log.warn({ event: "node-slow", stalledPercent, cause }, warning);
  }
}

function between(from: Totals, to: Totals): Totals {
  return {
    elapsedMs: to.elapsedMs - from.elapsedMs,
    stalledMs: to.stalledMs - from.stalledMs,
    throttledMs: to.throttledMs - from.throttledMs,
    cpuMs: to.cpuMs - from.cpuMs,
    executed: to.executed - from.executed,
  };
}

function shareOf({ stalledMs, elapsedMs }: Totals): number {
  return Math.min(stalledMs / elapsedMs, 1);
}

/** The event loop's utilization wouldn't tell, because a thread that waits for a CPU in mid-task counts as busy. */
function causeOf({ stalledMs, throttledMs, cpuMs }: Totals): SlownessCause {
  if (throttledMs >= stalledMs / 2) return "cpu_limit";
  return cpuMs >= stalledMs / 2 ? "event_loop" : "paused";
}

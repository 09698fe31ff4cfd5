/**
 * The simulator's core: an event queue with a shared virtual clock, and one `Runtime` per process. Everything
 * happens through this queue, so the same seed gives the same run, which a running hash verifies.
 */
import type { Runtime, Timer } from "../../../src/base/runtime.ts";
import { Random } from "../random.ts";
import { EventQueue } from "./event-queue.ts";

/**
 * The duration of an event-loop tick. If it were zero, two nodes replying to each other would stop the clock.
 */
const tickMs = 0.005;
/** The wall clock at the start of every run, in Unix milliseconds. */
const wallStartMs = 1_750_000_000_000;
const traceLinesMax = 200_000;
/** Events, including cancelled timers, processed per tick of the real event loop. */
const tickSteps = 1_000;
/** This many real ticks without virtual time advancing indicate a livelock. */
const stillTicksMax = 100;

class SimEvent {
  readonly atMs: number;
  readonly serial: number;
  readonly node: SimNode | undefined;
  run: (() => void) | undefined;

  constructor(atMs: number, serial: number, node: SimNode | undefined, run: () => void) {
    this.atMs = atMs;
    this.serial = serial;
    this.node = node;
    this.run = run;
  }

  cancel(): void {
    this.run = undefined;
  }
}

export interface NodeOptions {
  /** The speed of the node's monotonic clock. Default: random within the drift bound. */
  readonly clockRate?: number;
  /** The offset of the node's wall clock. Default: random. */
  readonly wallSkewMs?: number | undefined;
}

/** The fastest clock is 1.98% faster than the slowest, just within the 2% that nodes assume. */
const clockRateMin = 0.9902;
const clockRateMax = 1.0098;
/** The maximum wall-clock error of an unsynchronized machine, and of a nearly correct one. */
const wrongMsMax = 3_600_000;
const nearlyMsMax = 900;

/** Biased towards the extremes, which expose code that ignores drift. */
function drawClockRate(random: Random): number {
  const at = random.between(-0.5, 1.5);
  return clockRateMin + (clockRateMax - clockRateMin) * Math.min(Math.max(at, 0), 1);
}

/** Maps a number in [-1, 1] to a skew in milliseconds. Half of the range gives a nearly correct clock. */
function wallSkewOf(at: number): number {
  if (Math.abs(at) < 0.5) return Math.round(2 * at * nearlyMsMax);
  return Math.round(2 * (at - Math.sign(at) * 0.5) * wrongMsMax);
}

/** One process. A process that starts again on the same host is another `SimNode` with the same host. */
export class SimNode {
  readonly host: string;
  readonly runtime: Runtime;
  readonly wallSkewMs: number;
  readonly #sim: Simulation;
  readonly #onCrash: (() => void)[] = [];
  #held: SimEvent[] | undefined;
  /** The number of events deferred by a pause that have yet to run. New events must not overtake them. */
  #behind = 0;
  #pausedAtMs: number | undefined;
  #crashed = false;

  constructor(sim: Simulation, host: string, clockRate: number, random: Random, knownSkewMs?: number) {
    this.#sim = sim;
    this.host = host;
    const startMs = random.between(0, 1e7);
    const drawnSkewMs = random.chance(0.5) ? 0 : wallSkewOf(random.between(-1, 1));
    const wallSkewMs = knownSkewMs ?? drawnSkewMs;
    this.wallSkewMs = wallSkewMs;
    this.runtime = {
      monotonicMs: () => startMs + sim.nowMs * clockRate,
      wallMs: () => wallStartMs + wallSkewMs + sim.nowMs,
      after: (delayMs, fn) => this.after(Math.max(delayMs, 0) / clockRate, fn),
      soon: (fn) => void this.after(tickMs, fn),
      randomBytes: (size) => random.bytes(size),
      random: () => random.next(),
    };
  }

  /** The last time at which the process was able to run. */
  get activeMs(): number {
    return this.#pausedAtMs ?? this.#sim.nowMs;
  }

  get isPaused(): boolean {
    return this.#held !== undefined;
  }

  get isCrashed(): boolean {
    return this.#crashed;
  }

  /** Runs `fn` in this process after `delayMs` on the global clock. */
  after(delayMs: number, fn: () => void): Timer {
    return this.#sim.schedule(delayMs, fn, this);
  }

  /** Runs `fn` in this process immediately, or on resume if it is paused. Does nothing after a crash. */
  run(fn: () => void): void {
    if (this.#held === undefined && this.#behind === 0) {
      if (!this.#crashed) fn();
    } else this.after(0, fn);
  }

  /** Runs `fn` in this process at the end of the current tick, or on resume if it is paused. */
  atTickEnd(fn: () => void): void {
    if (this.#held !== undefined || this.#behind > 0) this.after(0, fn);
    else this.#sim.atTickEnd(fn, this);
  }

  /** SIGSTOP: the process stops running, its clocks keep advancing, and its events are deferred. */
  pause(): void {
    if (this.#crashed || this.isPaused) return;
    this.#held = [];
    this.#pausedAtMs = this.#sim.nowMs;
    this.#sim.trace(this.host, "paused");
  }

  /** SIGCONT. */
  resume(): void {
    const held = this.#held;
    if (held === undefined || this.#crashed) return;
    this.#held = undefined;
    this.#pausedAtMs = undefined;
    this.#sim.trace(this.host, "resumed");
    this.#behind += held.length;
    for (const event of held) {
      // Call through the original event, so that it can still be cancelled.
      this.#sim.schedule(
        0,
        () => {
          this.#behind--;
          event.run?.();
        },
        this,
      );
    }
  }

  /**
   * A CPU limit: the process runs for `runMs` of each period, and is paused for the rest, until the result is cancelled.
   * Don't combine it with {@link pause}, which the next period would end.
   */
  throttle(runMs: number, periodMs = 100): Timer {
    let timer: Timer;
    const run = (): void => {
      this.resume();
      if (!this.#crashed) timer = this.#sim.schedule(runMs, freeze);
    };
    const freeze = (): void => {
      this.pause();
      timer = this.#sim.schedule(periodMs - runMs, run);
    };
    // Each cgroup has its own phase.
    timer = this.#sim.schedule(this.runtime.random() * periodMs, freeze);
    return {
      cancel: () => {
        timer.cancel();
        this.resume();
      },
    };
  }

  /** `kill -9`: nothing of this process ever runs again. */
  crash(): void {
    if (this.#crashed) return;
    this.#crashed = true;
    this.#held = undefined;
    this.#sim.trace(this.host, "crashed");
    for (const listener of this.#onCrash) listener();
  }

  /** For the simulated kernel and network, which notice a crash immediately. */
  onCrash(listener: () => void): void {
    this.#onCrash.push(listener);
  }

  /** Keeps the event for later if the process is stopped. */
  hold(event: SimEvent): boolean {
    this.#held?.push(event);
    return this.#held !== undefined;
  }
}

export class Simulation {
  readonly seed: number;
  readonly random: Random;
  /** The trace. Old lines are dropped once there are too many. */
  lines: string[] = [];
  /** Receives each trace line as it is written. Used by `--trace`. */
  onLine: ((line: string) => void) | undefined;
  /** Called with the event count after each event and its follow-up work. */
  onEvent: ((events: number) => void) | undefined;
  readonly #queue = new EventQueue<SimEvent>();
  readonly #atTickEnd: (() => void)[] = [];
  readonly #ofNode: SimNode[] = [];
  readonly #float = new Float64Array(1);
  readonly #words = new Uint32Array(this.#float.buffer);
  #nowMs = 0;
  #serial = 0;
  #events = 0;
  #hash = 0x811c9dc5;
  #running = false;
  #stillTicks = 0;
  /** The last event's end-of-tick callbacks have yet to run. */
  #endsTick = true;
  /** {@link onEvent} has yet to be called for the last event. */
  #hasRun = false;

  constructor(seed: number) {
    this.seed = seed;
    this.random = new Random(seed);
  }

  /** Milliseconds since the run began. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** How many events have run. */
  get events(): number {
    return this.#events;
  }

  /** A hash of all event times and trace lines, which shows whether two runs were identical. */
  get hash(): string {
    return `${this.#events}-${(this.#hash >>> 0).toString(16).padStart(8, "0")}`;
  }

  node(host: string, options: NodeOptions = {}): SimNode {
    const random = this.random.fork();
    const drawn = drawClockRate(random);
    return new SimNode(this, host, options.clockRate ?? drawn, random, options.wallSkewMs);
  }

  /** Runs `fn` after `delayMs`; with `node`, in that process: not while it is paused, and not once it has crashed. */
  schedule(delayMs: number, fn: () => void, node?: SimNode): Timer {
    const event = new SimEvent(this.#nowMs + Math.max(delayMs, 0), this.#serial++, node, fn);
    this.#queue.push(event);
    return event;
  }

  /** Runs `fn` after the current event and its microtasks, unless the process has crashed by then. */
  atTickEnd(fn: () => void, node: SimNode): void {
    this.#atTickEnd.push(fn);
    this.#ofNode.push(node);
  }

  trace(who: string, what: string): void {
    const line = `${this.#nowMs.toFixed(3).padStart(12)} ${who.padEnd(8)} ${what}`;
    for (let i = 0; i < line.length; i++) this.#mix(line.charCodeAt(i));
    this.lines.push(line);
    if (this.lines.length > traceLinesMax) this.lines = this.lines.slice(traceLinesMax / 2);
    this.onLine?.(line);
  }

  /** Runs every event up to `untilMs` and advances the clock to that time. */
  async run(untilMs: number): Promise<void> {
    await this.#run(untilMs, () => false);
    this.#nowMs = Math.max(this.#nowMs, untilMs);
  }

  /**
   * Runs until `reached` returns true, checking after every event. Returns false if `limitMs` passes or no
   * events remain.
   */
  runUntil(reached: () => boolean, limitMs: number): Promise<boolean> {
    return this.#run(this.#nowMs + limitMs, reached);
  }

  /** Runs until the promise has settled and gives its outcome. Throws if that takes longer than `limitMs`. */
  async settle<T>(promise: Promise<T>, limitMs: number): Promise<T> {
    let settled = false;
    const mark = (): void => {
      settled = true;
    };
    promise.then(mark, mark);
    await macrotask();
    if (!(await this.runUntil(() => settled, limitMs))) {
      throw new Error(`seed ${this.seed}: not settled within ${limitMs} ms of virtual time`);
    }
    return promise;
  }

  async #run(untilMs: number, reached: () => boolean): Promise<boolean> {
    if (this.#running) throw new Error("the simulation is already running");
    this.#running = true;
    try {
      for (;;) {
        // Yield to the real event loop periodically, for signals and IPC messages. Also yield at the start,
        // so that work that the caller began has reached the queue.
        await macrotask();
        this.#endsTick = true;
        const fromMs = this.#nowMs;
        const outcome = await steps(() => this.#step(untilMs, reached));
        if (outcome !== undefined) return outcome;
        this.#stillTicks = this.#nowMs === fromMs ? this.#stillTicks + 1 : 0;
        if (this.#stillTicks >= stillTicksMax) throw new Error(`the clock stands still at ${fromMs} ms`);
      }
    } finally {
      this.#running = false;
    }
  }

  /**
   * Runs the next event, or the previous event's end-of-tick callbacks. Microtasks drain between steps.
   * Returns undefined while there is more to do.
   */
  #step(untilMs: number, reached: () => boolean): boolean | undefined {
    if (this.#endsTick) {
      this.#endsTick = false;
      if (this.#endTick()) return undefined;
    }
    if (this.#hasRun) {
      this.#hasRun = false;
      this.onEvent?.(this.#events);
    }
    if (reached()) return true;
    const event = this.#queue.peek();
    if (event === undefined || event.atMs > untilMs) return false;
    this.#queue.pop();
    this.#nowMs = event.atMs;
    const { node, run } = event;
    if (run === undefined || node?.isCrashed || node?.hold(event)) return undefined;
    // A timer that has run can't be cancelled any more.
    event.run = undefined;
    this.#events++;
    this.#float[0] = event.atMs;
    this.#mix(this.#words[0]! ^ this.#words[1]! ^ event.serial);
    this.#endsTick = true;
    this.#hasRun = true;
    run();
    return undefined;
  }

  /** Runs the end-of-tick callbacks. Returns false if there were none. */
  #endTick(): boolean {
    if (this.#atTickEnd.length === 0) return false;
    // Callbacks added during the loop run too.
    for (let i = 0; i < this.#atTickEnd.length; i++) {
      if (!this.#ofNode[i]!.isCrashed) this.#atTickEnd[i]!();
    }
    this.#atTickEnd.length = 0;
    this.#ofNode.length = 0;
    return true;
  }

  /** FNV-1a, a word at a time. */
  #mix(word: number): void {
    this.#hash = Math.imul(this.#hash ^ word, 0x01000193);
  }
}

/** Waits for a macrotask of the real event loop, by which time all microtasks have run. */
function macrotask(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/**
 * Calls `step` until it returns a value, at most {@link tickSteps} times. Each call is a separate immediate,
 * so Node.js drains microtasks between them, yet all of them fit in one tick of the event loop.
 */
function steps<T>(step: () => T | undefined): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    let isOver = false;
    let left = tickSteps;
    const next = (): void => {
      if (isOver) return;
      try {
        const outcome = step();
        isOver = outcome !== undefined || --left === 0;
        if (isOver) resolve(outcome);
      } catch (error) {
        isOver = true;
        reject(error);
      }
    };
    for (let i = 0; i < tickSteps; i++) setImmediate(next);
  });
}

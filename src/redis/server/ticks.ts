/**
 * Schedules connections fairly. The input of one event loop tick is processed at its end, for all connections
 * together. A connection that exceeds its share continues at low priority, round-robin with other heavy
 * clients, so that light clients don't wait for them.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Scheduler } from "../../base/scheduler.ts";
import type { RequestBatch } from "./request-batch.ts";

/** The most full batches of one connection's requests per time slice. */
const batchesMax = 2;
/**
 * Replies are sent to one connection after another, and their memory is freed only between ticks. After this
 * many bytes, the remaining connections wait for the next tick.
 */
const sentBytesMax = 16 * 1024 * 1024;

export interface TickTask {
  /** Adds as many of the next requests to the batch as it accepts. Returns true if the batch is full. */
  offer(batch: RequestBatch): boolean;
  /**
   * Executes the remaining requests, and then sends all replies in one write. `nowMs` is monotonic time.
   * `hasMore`: the connection has used up its share.
   */
  tick(nowMs: number, hasMore: boolean): void;
  fail(thrown: unknown): void;
}

export class Ticks {
  readonly #runtime: Runtime;
  readonly #scheduler: Scheduler;
  /** Undefined until the node has joined. */
  readonly #batch: () => RequestBatch | undefined;
  /** The total bytes sent by all connections. */
  readonly #sentBytes: () => number;
  #due: TickTask[] = [];
  #later: TickTask[] = [];
  /** Whether {@link #serveDue} is scheduled. */
  #isScheduled = false;

  constructor(
    runtime: Runtime,
    scheduler: Scheduler,
    batch: () => RequestBatch | undefined,
    sentBytes: () => number,
  ) {
    this.#runtime = runtime;
    this.#scheduler = scheduler;
    this.#batch = batch;
    this.#sentBytes = sentBytes;
  }

  /** Serves the connection once the input of this tick has been read. */
  schedule(connection: TickTask): void {
    this.#due.push(connection);
    this.#requestTick();
  }

  /** Serves the connection at low priority, when the scheduler has time. */
  scheduleLater(connection: TickTask): void {
    this.#later.push(connection);
    this.#requestTick();
  }

  #requestTick(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#runtime.soon(this.#serveDue);
  }

  readonly #serveDue = (): void => {
    this.#isScheduled = false;
    const due = this.#due;
    this.#due = [];
    this.#serve(due);
    this.#scheduleLowPriority();
  };

  /**
   * Passes the low-priority connections to the scheduler, which serves them repeatedly while this tick has
   * time left.
   */
  #scheduleLowPriority(): void {
    if (this.#later.length === 0) return;
    const later = this.#later;
    this.#later = [];
    for (const connection of later) {
      const serve = (): void => {
        this.#serve([connection]);
        this.#scheduleLowPriority();
      };
      this.#scheduler.run(connection, serve, (thrown) => connection.fail(thrown));
    }
  }

  #serve(connections: readonly TickTask[]): void {
    const nowMs = this.#runtime.monotonicMs();
    const behind = this.#executeBatches(connections);
    const endBytes = this.#sentBytes() + sentBytesMax;
    for (let i = 0; i < connections.length; i++) {
      if (this.#sentBytes() > endBytes) {
        this.#due = [...connections.slice(i), ...this.#due];
        this.#requestTick();
        return;
      }
      const connection = connections[i]!;
      try {
        connection.tick(nowMs, behind?.has(connection) === true);
      } catch (thrown) {
        connection.fail(thrown);
      }
    }
  }

  /** Executes the connections' batchable requests together. Returns the connections that have more than their share. */
  #executeBatches(connections: readonly TickTask[]): ReadonlySet<object> | undefined {
    const batch = this.#batch();
    if (batch === undefined) return undefined;
    let behind: Set<object> | undefined;
    const run = (): void => {
      for (const late of batch.run()) behind = (behind ?? new Set()).add(late);
    };
    for (const connection of connections) {
      for (let batches = 0; this.#offer(connection, batch);) {
        run();
        if (++batches < batchesMax) continue;
        behind = (behind ?? new Set()).add(connection);
        break;
      }
    }
    if (!batch.isEmpty) run();
    return behind;
  }

  /** An internal error closes only the connection that caused it. */
  #offer(connection: TickTask, batch: RequestBatch): boolean {
    try {
      return connection.offer(batch);
    } catch (thrown) {
      connection.fail(thrown);
      return false;
    }
  }
}

/** How long a connection keeps low priority after exceeding its share. */
const greedyMs = 100;

/** Decides when one connection is served. */
export class ConnectionPace {
  readonly #ticks: Ticks;
  readonly #connection: TickTask;
  /** Whether the connection is already scheduled. */
  #isDue = false;
  #isGreedy = false;
  /** On the monotonic clock. */
  #greedyUntilMs = 0;

  constructor(ticks: Ticks, connection: TickTask) {
    this.#ticks = ticks;
    this.#connection = connection;
  }

  /** Called when there are requests to execute or output to send. */
  schedule(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    if (this.#isGreedy) this.#ticks.scheduleLater(this.#connection);
    else this.#ticks.schedule(this.#connection);
  }

  /** Lowers the priority of a connection that needed more than its time slice. */
  fallBehind(nowMs: number): void {
    this.#isGreedy = true;
    this.#greedyUntilMs = nowMs + greedyMs;
    this.schedule();
  }

  /** Called when the connection's time slice begins. */
  begin(nowMs: number): void {
    this.#isDue = false;
    if (nowMs >= this.#greedyUntilMs) this.#isGreedy = false;
  }
}

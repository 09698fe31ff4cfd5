/**
 * Gives connections their turns. What came in one turn of the event loop is dealt with at its end, for all connections together. Whoever has
 * asked for more than a share of that goes on in turns with others like it, so clients that ask for little wait for none of them.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Scheduler } from "../../base/scheduler.ts";
import type { RequestBatch } from "./request-batch.ts";

/** So many full batches of its requests are carried out in a connection's turn. */
const batchesMax = 2;
/** Replies are sent to one connection after the other, and their memory comes back between turns: with so much sent, the others get the next one. */
const sentBytesMax = 16 * 1024 * 1024;

export interface TickTask {
  /** Gives `common` what they take of its next requests; whether they have no room for more. */
  offer(common: RequestBatch): boolean;
  /** Carries out what else there is, then sends everything in one write. `nowMs`: on the monotonic clock; `hasMore`: its share is used up. */
  turn(nowMs: number, hasMore: boolean): void;
  fail(thrown: unknown): void;
}

export class Ticks {
  readonly #runtime: Runtime;
  readonly #scheduler: Scheduler;
  /** Undefined until the node has joined. */
  readonly #common: () => RequestBatch | undefined;
  /** By all connections. */
  readonly #sentBytes: () => number;
  #due: TickTask[] = [];
  #later: TickTask[] = [];
  /** {@link #take} is to come. */
  #isAsked = false;

  constructor(
    runtime: Runtime,
    scheduler: Scheduler,
    common: () => RequestBatch | undefined,
    sentBytes: () => number,
  ) {
    this.#runtime = runtime;
    this.#scheduler = scheduler;
    this.#common = common;
    this.#sentBytes = sentBytes;
  }

  /** Its turn comes once the input of this turn of the event loop has been read. */
  schedule(connection: TickTask): void {
    this.#due.push(connection);
    this.#ask();
  }

  /** Its turn comes when there is time for it. */
  scheduleLater(connection: TickTask): void {
    this.#later.push(connection);
    this.#ask();
  }

  #ask(): void {
    if (this.#isAsked) return;
    this.#isAsked = true;
    this.#runtime.soon(this.#take);
  }

  readonly #take = (): void => {
    this.#isAsked = false;
    const due = this.#due;
    this.#due = [];
    this.#serve(due);
    this.#passOn();
  };

  /** Leaves to the scheduler who is to be served later, again and again while this turn has time for it. */
  #passOn(): void {
    if (this.#later.length === 0) return;
    const later = this.#later;
    this.#later = [];
    for (const connection of later) {
      const serve = (): void => {
        this.#serve([connection]);
        this.#passOn();
      };
      this.#scheduler.run(connection, serve, (thrown) => connection.fail(thrown));
    }
  }

  #serve(connections: readonly TickTask[]): void {
    const nowMs = this.#runtime.monotonicMs();
    const behind = this.#carryOut(connections);
    const endBytes = this.#sentBytes() + sentBytesMax;
    for (let i = 0; i < connections.length; i++) {
      if (this.#sentBytes() > endBytes) {
        this.#due = [...connections.slice(i), ...this.#due];
        this.#ask();
        return;
      }
      const connection = connections[i]!;
      try {
        connection.turn(nowMs, behind?.has(connection) === true);
      } catch (thrown) {
        connection.fail(thrown);
      }
    }
  }

  /** Has those of their requests that are among the most common carried out together. Returns who has more of them than its share. */
  #carryOut(connections: readonly TickTask[]): ReadonlySet<object> | undefined {
    const common = this.#common();
    if (common === undefined) return undefined;
    let behind: Set<object> | undefined;
    const run = (): void => {
      for (const late of common.run()) behind = (behind ?? new Set()).add(late);
    };
    for (const connection of connections) {
      for (let batches = 0; this.#offer(connection, common); ) {
        run();
        if (++batches < batchesMax) continue;
        behind = (behind ?? new Set()).add(connection);
        break;
      }
    }
    if (!common.isEmpty) run();
    return behind;
  }

  /** A defect that one client meets is no other's. */
  #offer(connection: TickTask, common: RequestBatch): boolean {
    try {
      return connection.offer(common);
    } catch (thrown) {
      connection.fail(thrown);
      return false;
    }
  }
}

/** For so long after a connection has asked for more than its share, its turns come after those of others. */
const greedyMs = 100;

/** When the turns of one connection come. */
export class Pace {
  readonly #turns: Ticks;
  readonly #connection: TickTask;
  /** A turn is to come. */
  #isDue = false;
  #isGreedy = false;
  /** On the monotonic clock. */
  #greedyUntilMs = 0;

  constructor(turns: Ticks, connection: TickTask) {
    this.#turns = turns;
    this.#connection = connection;
  }

  /** There is something to carry out, or to send. */
  schedule(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    if (this.#isGreedy) this.#turns.scheduleLater(this.#connection);
    else this.#turns.schedule(this.#connection);
  }

  /** A turn wasn't enough. */
  fallBehind(nowMs: number): void {
    this.#isGreedy = true;
    this.#greedyUntilMs = nowMs + greedyMs;
    this.schedule();
  }

  /** A turn has come. */
  begin(nowMs: number): void {
    this.#isDue = false;
    if (nowMs >= this.#greedyUntilMs) this.#isGreedy = false;
  }
}

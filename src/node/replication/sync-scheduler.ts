/**
 * Schedules a node's replica syncs so that they don't starve requests. All syncs together get one short time
 * slice per tick, and no more time than the node's other work while it has any.
 */
import type { Runtime } from "../../base/runtime.ts";

/** The time for all syncs together in one tick. A chunk that has started is always finished. */
const sliceMs = 1;
/** If a tick took less than this, the node had no other work. */
const idleMs = 0.1;
/**
 * While a node leaves, other work gets only this multiple of the syncs' time, so syncs get four fifths. The
 * node's supervisor may soon kill it.
 */
const urgentShare = 0.25;
/**
 * While the node has clients, shorter slices alternate with pauses. Encrypting, sending and applying a slice take several
 * times as long as making it, and requests would queue behind that work on both nodes.
 */
const gentle = { sliceMs: 0.12, pauseMs: 1, checkedEveryMs: 100 } as const;

export class SyncScheduler {
  readonly #runtime: Runtime;
  readonly #isUrgent: () => boolean;
  /** In arrival order. */
  readonly #waiting: (() => void)[] = [];
  readonly #activity: () => number;
  #checked = { atMs: Number.NEGATIVE_INFINITY, activity: 0, isActive: false };
  #isArmed = false;
  /** The time left for syncs in this tick. */
  #leftMs = 0;
  /** The time that other work may use before syncs continue. */
  #owedMs = 0;
  /** When the event loop was last yielded to other work. */
  #sinceMs = 0;

  /** `activity`: a number that changes whenever the node executes an operation. */
  constructor(runtime: Runtime, isUrgent: () => boolean, activity: () => number = () => 0) {
    this.#activity = activity;
    this.#runtime = runtime;
    this.#isUrgent = isUrgent;
  }

  /** Resolves when the caller may process one chunk. It must then report its time with {@link worked}. */
  async acquire(): Promise<void> {
    if (this.#leftMs > 0) return;
    await new Promise<void>((resolve) => {
      this.#waiting.push(resolve);
      this.#arm();
    });
  }

  /** Records that the caller has worked since `fromMs`, on the monotonic clock. */
  worked(fromMs: number): void {
    this.#sinceMs = this.#runtime.monotonicMs();
    const workedMs = this.#sinceMs - fromMs;
    this.#leftMs -= workedMs;
    this.#owedMs += workedMs * (this.#isUrgent() ? urgentShare : 1);
  }

  #hasClients(nowMs: number): boolean {
    if (nowMs - this.#checked.atMs >= gentle.checkedEveryMs) {
      const activity = this.#activity();
      this.#checked = { atMs: nowMs, activity, isActive: activity !== this.#checked.activity };
    }
    return this.#checked.isActive;
  }

  #arm(): void {
    if (this.#isArmed) return;
    this.#isArmed = true;
    this.#runtime.soon(this.#next);
  }

  readonly #next = (): void => {
    const isSpent = this.#leftMs < 0;
    this.#isArmed = false;
    this.#leftMs = 0;
    const nowMs = this.#runtime.monotonicMs();
    const isGentle = this.#hasClients(nowMs) && !this.#isUrgent();
    if (isGentle && isSpent) {
      this.#isArmed = true;
      this.#runtime.after(gentle.pauseMs, this.#next);
    }
    if (this.#isArmed || this.#waiting.length === 0) return;
    const othersMs = nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    this.#owedMs = othersMs < idleMs ? 0 : Math.max(this.#owedMs - othersMs, 0);
    if (this.#owedMs === 0) {
      this.#leftMs = isGentle ? gentle.sliceMs : sliceMs;
      this.#waiting.shift()!();
    }
    this.#arm();
  };
}

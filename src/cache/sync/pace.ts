/** When the fills of a node may work: a moment in each turn of the event loop, whatever their number, and no longer than others who have something to do. */
import type { Runtime } from "../../base/runtime.ts";

/** Of all fills together, in one turn. A piece that was begun is ended. */
const sliceMs = 1;
/** In a turn that took less than this, nobody else had anything to do. */
const idleMs = 0.1;
/** While a node leaves, copies take four fifths of the time: its supervisor may soon kill it. */
const hurriedShare = 0.25;
/**
 * While the node has clients, shorter slices alternate with pauses. Encrypting, sending and applying a slice take several
 * times as long as making it, and requests would queue behind that work on both nodes.
 */
const gentle = { sliceMs: 0.12, pauseMs: 1, checkedEveryMs: 100 } as const;

export class Pace {
  readonly #runtime: Runtime;
  readonly #isHurried: () => boolean;
  /** In the order in which they came. */
  readonly #waiting: (() => void)[] = [];
  readonly #activity: () => number;
  #checked = { atMs: Number.NEGATIVE_INFINITY, activity: 0, isActive: false };
  #isArmed = false;
  /** How much longer fills may work in this turn. */
  #leftMs = 0;
  /** How long others may work before fills go on. */
  #owedMs = 0;
  /** Since when the loop has been theirs. */
  #sinceMs = 0;

  /** `activity`: a number that changes whenever the node executes an operation. */
  constructor(runtime: Runtime, isHurried: () => boolean, activity: () => number = () => 0) {
    this.#activity = activity;
    this.#runtime = runtime;
    this.#isHurried = isHurried;
  }

  /** Resolves when the caller may work for a piece. It then says by {@link worked} how long that took. */
  async turn(): Promise<void> {
    if (this.#leftMs > 0) return;
    await new Promise<void>((resolve) => {
      this.#waiting.push(resolve);
      this.#arm();
    });
  }

  /** The caller has worked in this turn since `fromMs`, on the monotonic clock. */
  worked(fromMs: number): void {
    this.#sinceMs = this.#runtime.monotonicMs();
    const workedMs = this.#sinceMs - fromMs;
    this.#leftMs -= workedMs;
    this.#owedMs += workedMs * (this.#isHurried() ? hurriedShare : 1);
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
    const isGentle = this.#hasClients(nowMs) && !this.#isHurried();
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

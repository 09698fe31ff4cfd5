/** A backed cache's database, and what its reads and rows must show. Every value is a number that rises with each write. */
import { sleep } from "../../../src/base/runtime.ts";
import type { BackedCacheOptions, UnsavedChange } from "../../../src/library/backed/options.ts";
import type { SimNode, Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

/** The database rejects every batch with this key. */
export const rejectedKey = "rejected";

/** A register has one writer at a time, which stores or deletes the next number. A counter is incremented by many. */
export class Track {
  readonly key: string;
  readonly isCounter: boolean;
  /** The newest number that was acknowledged or read, and the newest that may have been written. */
  floor = 0;
  ceiling = 0;
  acknowledged = 0;
  /** The numbers whose write was a delete. */
  readonly deletes = new Set([0]);
  /** The results of increments. */
  readonly sums = new Set<number>();
  /** It takes no further write while one is running, or after one whose outcome is unknown. */
  isBusy = false;

  constructor(key: string, isCounter: boolean) {
    this.key = key;
    this.isCounter = isCounter;
  }

  /** The oldest number from `floor` on that explains the value, or undefined. */
  explain(value: number | undefined, floor: number): number | undefined {
    const number = value ?? [...this.deletes].find((one) => one >= floor);
    return number !== undefined && number >= floor && number <= this.ceiling ? number : undefined;
  }
}

export class SimDatabase {
  readonly rows = new Map<string, UnsavedChange<number>>();
  isDown = false;
  /** The share of saves that take effect seconds after their process has got an error. */
  lateChance = 0;
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #violation: (what: string) => void;
  readonly #seen = new Map<string, number | undefined>();

  constructor(sim: Simulation, violation: (what: string) => void) {
    this.#sim = sim;
    this.#random = sim.random.fork();
    this.#violation = violation;
  }

  functionsOf(process: SimNode): Pick<BackedCacheOptions<number>, "load" | "save"> {
    const travel = async (): Promise<void> => {
      await sleep(process.runtime, this.#random.pick([0.2, 2, 40]));
      if (this.isDown) throw new Error("the database is down");
    };
    return {
      load: async (keys) => {
        await travel();
        const values = new Map(keys.map((key) => [key, this.rows.get(key)?.value]));
        await travel();
        return values;
      },
      save: async (changes) => {
        await travel();
        if (changes.some(({ key }) => key === rejectedKey)) throw new Error("a constraint is violated");
        if (this.#random.chance(this.lateChance)) {
          this.#sim.schedule(this.#random.between(100, 8_000), () => this.#apply(changes));
          throw new Error("the connection broke");
        }
        this.#apply(changes);
        await travel();
      },
    };
  }

  #apply(changes: readonly UnsavedChange<number>[]): void {
    for (const change of changes) {
      const { key, value, version } = change;
      const id = `${key} ${version}`;
      if (this.#seen.has(id) && this.#seen.get(id) !== value)
        this.#violation(`${id} was saved with two values`);
      this.#seen.set(id, value);
      this.#sim.trace("database", `saves ${value} as ${id}`);
      if (version > (this.rows.get(key)?.version ?? "")) this.rows.set(key, change);
    }
  }
}

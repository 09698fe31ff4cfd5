/** The writes of an operator run, and the two checks on them. */
import type { Cluster } from "../cluster.ts";
import type { Random } from "../random.ts";
import { entriesOn } from "./disk-contents.ts";

type State = Map<string, string | undefined>;

export class Ledger {
  readonly #cluster: Cluster;
  readonly #random: Random;
  /** The latest acknowledged write of each key, unless it was evicted. */
  readonly #acknowledged: State = new Map();
  /** What the cluster served at the last check, plus the writes since. */
  #expected: State = new Map();
  #serial = 0;

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Creates, overwrites and deletes keys through all nodes. */
  async write(): Promise<void> {
    const changed = [...this.#expected.keys()].filter(() => this.#random.chance(0.2));
    const writes = changed.map((key) =>
      this.#write(key, this.#random.chance(0.5) ? `v${++this.#serial}` : undefined),
    );
    await this.#cluster.sim.settle(Promise.all([...writes, this.create(6)]), 60_000);
  }

  /** Writes new keys. One that is never acknowledged is never checked. */
  create(count: number, valueBytes = 1): Promise<unknown> {
    return Promise.all(
      Array.from({ length: count }, () => this.#write(`k${++this.#serial}`, "v".repeat(valueBytes))),
    );
  }

  /** Runs `work` against a cluster whose data isn't expected to be served later. */
  async aside(work: () => Promise<unknown>): Promise<void> {
    const expected = this.#expected;
    this.#expected = new Map();
    await work();
    this.#expected = expected;
  }

  /** The keys whose latest acknowledged value is on some disk. */
  async durableKeys(): Promise<Set<string>> {
    const { disks, partitions } = this.#cluster;
    const entries = new Set<string>();
    for (const disk of disks?.all ?? [])
      for (const entry of await entriesOn(disk, partitions)) entries.add(entry);
    return new Set(
      [...this.#acknowledged].filter(([key, value]) => entries.has(`${key}=${value}@0`)).map(([key]) => key),
    );
  }

  /** Throws unless each of those keys is still served or on a disk, or was overwritten or evicted. */
  async checkDurable(before: ReadonlySet<string>, isServing: boolean): Promise<void> {
    const durable = await this.durableKeys();
    const isServed = (key: string): boolean =>
      isServing && this.#expected.get(key) === this.#acknowledged.get(key);
    const lost = [...before].filter(
      (key) => this.#acknowledged.has(key) && !durable.has(key) && !isServed(key),
    );
    if (lost.length > 0) throw new Error(`the last copy of ${lost} was destroyed`);
  }

  /** Reads every key. If `isLossless`, throws unless all are as expected, apart from those that were counted as evicted. */
  async checkServed(isLossless: boolean): Promise<void> {
    const { sim, up } = this.#cluster;
    const keys = [...new Set([...this.#acknowledged.keys(), ...this.#expected.keys()])];
    const values = await sim.settle(
      Promise.all(keys.map((key) => this.#random.pick(up).library!.get(key))),
      60_000,
    );
    const served: State = new Map(keys.map((key, i) => [key, values[i]]));
    const wrong = keys.filter((key) => served.get(key) !== this.#expected.get(key));
    const evictions = up.reduce((sum, { cache }) => sum + cache!.stats().total_evicted, 0);
    this.#expected = served;
    if (wrong.length <= evictions && wrong.every((key) => served.get(key) === undefined)) {
      for (const key of wrong) this.#acknowledged.delete(key);
    } else if (isLossless) throw new Error(`wrong values are served for ${wrong}`);
  }

  async #write(key: string, value: string | undefined): Promise<void> {
    const library = this.#random.pick(this.#cluster.up).library!;
    await (value === undefined ? library.delete(key) : library.set(key, value));
    this.#acknowledged.set(key, value);
    this.#expected.set(key, value);
  }
}

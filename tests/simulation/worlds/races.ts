/** Scripted races whose window is too narrow for random schedules. Each resolves with its violations. */
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { Cluster } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";

class Race {
  readonly sim: Simulation;
  readonly cluster: Cluster;
  readonly #acknowledged: string[] = [];
  readonly #violations: string[] = [];
  #serial = 0;

  constructor(seed: number, partitions: number) {
    this.sim = new Simulation(seed);
    this.cluster = new Cluster(this.sim, {
      partitions,
      backups: 1,
      zones: [],
      memoryBytes: 64 * 1024 ** 2,
      eviction: "none",
      fsync: "everysec",
      violation: (kind, what) => {
        this.#violations.push(`${kind}: ${what}`);
      },
    });
  }

  async start(...ids: string[]): Promise<void> {
    for (const id of ids) this.cluster.start(id);
    const isSettled = (): boolean =>
      this.cluster.nodes.every(
        ({ cache }) =>
          cache && isAtRest(cache.ring.map) && livingMembers(cache.ring.map).length === ids.length,
      );
    await this.sim.runUntil(isSettled, 30_000);
  }

  /** Through the last node, one write every 20 ms. */
  async write(count: number, valueBytes: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const key = `k${++this.#serial}`;
      this.cluster.up
        .at(-1)!
        .library!.set(key, "v".repeat(valueBytes))
        .then(
          () => this.#acknowledged.push(key),
          () => undefined,
        );
      await this.sim.run(this.sim.nowMs + 20);
    }
  }

  /** Kills all nodes, restarts only n1, and reads every acknowledged key. */
  async check(): Promise<string[]> {
    for (const node of this.cluster.nodes) this.cluster.kill(node);
    await this.start("n1");
    const values = await this.sim.settle(
      Promise.all(this.#acknowledged.map((key) => this.cluster.up[0]!.library!.get(key))),
      60_000,
    );
    const lost = this.#acknowledged.filter((_, i) => values[i] === undefined);
    return [...this.#violations, ...lost.map((key) => `${key} was lost`)];
  }
}

/** An owner's disk fails while it can't report that to NATS, and its replica acknowledges writes on its behalf. */
export async function unreportedDiskFailure(seed: number): Promise<string[]> {
  const race = new Race(seed, 4);
  await race.start("n1", "n2");
  await race.write(10, 1);
  const reconnects = ["n1", "n2"].map((id) => race.cluster.cutFromStore(id));
  race.cluster.disks!.fail("n1", () => {});
  await race.write(20, 1);
  for (const reconnect of reconnects) reconnect();
  return race.check();
}

/** Journal files are completed while older ones are being removed, and the process dies before the next checkpoint. */
export async function slowJournalCleanup(seed: number): Promise<string[]> {
  const race = new Race(seed, 1);
  const disks = race.cluster.disks!;
  const mount = disks.mount.bind(disks);
  const removals: (() => void)[] = [];
  disks.mount = (process) => {
    disks.mount = mount;
    const data = mount(process);
    const remove = data.disk.remove.bind(data.disk);
    data.disk.remove = async (path) => {
      if (path.startsWith("journal/")) await new Promise<void>((resolve) => removals.push(resolve));
      await remove(path);
    };
    return data;
  };
  await race.start("n1");
  while (removals.length === 0) {
    await race.write(1, 4_000);
    // So that the cleanup begins when no partition needs the journal.
    await race.sim.run(race.sim.nowMs + 500);
  }
  await race.write(100, 4_000);
  // Until a removal is followed by a checkpoint instead of another removal.
  const isCheckpointing = (): boolean =>
    [...disks.of("n1").names.keys()].some((path) => /^parts\/.*(?<!\.ckpt)$/.test(path));
  while (removals.length > 0) {
    removals.pop()!();
    await race.sim.runUntil(() => removals.length > 0 || isCheckpointing(), 1_000);
  }
  return race.check();
}

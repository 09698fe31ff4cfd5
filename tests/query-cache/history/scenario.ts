/** The steps of a history. They wait for hits and count writes, so a slow machine does the same work. */
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "../../simulation/random.ts";
import { Database } from "./database.ts";
import { Fleet } from "./fleet.ts";
import { type History, lagMsMax } from "./judge.ts";
import { nowMs } from "./queries.mjs";
import { prepareTargets, shuffled, type Targets, type WriteKind, write, writeKinds } from "./writes.ts";

export class Scenario {
  readonly database: Database;
  readonly fleet: Fleet;
  readonly #random: Random;

  static async start(seed: number, adapter = "ringcache/postgres"): Promise<Scenario> {
    const random = new Random(seed);
    const database = await Database.start();
    return new Scenario(database, await Fleet.start(database.server, random.fork(), adapter), random);
  }

  private constructor(database: Database, fleet: Fleet, random: Random) {
    this.database = database;
    this.fleet = fleet;
    this.#random = random;
  }

  /** Makes all reads and writes use an attached driver. */
  async attach(): Promise<void> {
    await this.fleet.attach();
    this.database.writeAttached = (sql) => this.fleet.write(sql);
  }

  /** Commits while the processes are catching up with the previous write. */
  async writeDuringReads(): Promise<void> {
    const targets = await this.#prepare();
    await this.#write("update of a category", targets);
    await Promise.all([this.fleet.each("readAll"), this.#write("update", targets)]);
    await this.fleet.each("readAll");
  }

  /** Checks every kind of write on its own, so that no later write can hide a missed one, and then all in a burst. */
  async runWorkload(): Promise<void> {
    for (const kind of shuffled(writeKinds, this.#random)) {
      await this.outdate(kind);
      await this.readAfterSync();
    }
    for (const kind of shuffled(writeKinds, this.#random)) {
      await write(this.database, kind, await prepareTargets(this.database, this.#random), () =>
        this.fleet.sync(),
      );
      if (this.#random.chance(0.5)) await this.fleet.sync();
      if (this.#random.chance(0.2)) await this.database.prune();
    }
    await this.readAfterLag();
  }

  /** Writes when every process has had a hit for every query. */
  async outdate(kind: WriteKind): Promise<void> {
    await this.#write(kind, await this.#prepare());
  }

  /** Writes while no process reads, so that `fault` strikes before any of them has seen the change. */
  async outdateUnseen(fault: () => Promise<void>): Promise<void> {
    const targets = await this.#prepare();
    await this.fleet.each("pause");
    // Waits for the catch-ups that the last reads have started.
    await this.fleet.each("sync");
    // Only the change log shows these, whereas TRUNCATE also changes the catalog.
    await this.#write(this.#random.pick(["insert", "update", "delete"] as const), targets);
    await fault();
    await this.readAfterLag();
    await this.fleet.each("resume");
  }

  async readAfterSync(): Promise<void> {
    await this.fleet.sync();
    await this.fleet.each("readAll");
  }

  async readAfterLag(): Promise<void> {
    const dueMs = this.database.states.at(-1)!.endMs + lagMsMax;
    while (nowMs() <= dueMs) await sleep(Math.max(1, dueMs - nowMs()));
    await this.fleet.each("readAll");
  }

  async cacheCurrentResults(): Promise<void> {
    await this.fleet.sync();
    await this.fleet.each("cacheAll");
  }

  async finish(): Promise<History> {
    await this.fleet.each("pause");
    return { states: this.database.states, syncs: this.fleet.syncs, reads: this.fleet.reads() };
  }

  async #prepare(): Promise<Targets> {
    const targets = await prepareTargets(this.database, this.#random);
    await this.cacheCurrentResults();
    return targets;
  }

  #write(kind: WriteKind, targets: Targets): Promise<void> {
    return write(this.database, kind, targets, async () => {
      await this.database.prune();
      await this.cacheCurrentResults();
    });
  }
}

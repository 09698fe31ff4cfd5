/**
 * A platform replaces the instances of an application that has default settings, while keys are deleted and overwritten.
 * The seed selects one of the combinations in `deployments.ts`. Afterwards every key must be writable within the stated
 * time, nothing that survived may be lost, and nothing deleted may return.
 */
import { sleep } from "../../../src/base/runtime.ts";
import { forgetMethod } from "../../../src/ring/coordinator/coordinator-calls.ts";
import { isStable } from "../../../src/ring/partition-map/partition-map.ts";
import { unavailableIn } from "../../../src/ring/partition-map/unavailable.ts";
import { DeploymentLedger } from "../checks/deployment-ledger.ts";
import type { Simulation } from "../fakes/sim-runtime.ts";
import { type App, Fleet } from "../fleet.ts";
import {
  type Deployment,
  deploymentOf,
  hasVolume,
  limitMsOf,
  mayNeedRestart,
  survivesKills,
} from "./deployments.ts";

const partitions = 12;
const graceMs = 30_000;
const pauseMs = 20_000;
/** In a stop-first deployment; long enough for a laptop to found a cluster. */
const downtimeMs = 20_000;
/** After this long, `bindToProcess()` stops waiting for a refused join. */
const refusedMs = 10_000;
const readyMsMax = 200_000;

interface Slot {
  readonly version: "old" | "new";
  readonly slot: number;
}

interface Instance extends Slot {
  readonly app: App;
  readonly volume: string | undefined;
  isReady: boolean;
  isStopping: boolean;
}

export class DeploymentWorld {
  readonly sim: Simulation;
  readonly deployment: Deployment;
  readonly #fleet: Fleet;
  readonly #ledger: DeploymentLedger;
  readonly #instances: Instance[] = [];
  #changedAtMs = 0;
  #isDeploying = true;

  constructor(seed: number, deployment = deploymentOf(seed)) {
    this.deployment = deployment;
    this.#fleet = new Fleet(seed);
    this.sim = this.#fleet.sim;
    this.#ledger = new DeploymentLedger(partitions, () => this.sim.nowMs);
  }

  /** Returns the violations. */
  async run(): Promise<string[]> {
    const violations = await this.#run().catch((error: Error) => [error.message]);
    return violations.slice(0, 1).map((what) => `${Object.values(this.deployment).join(", ")}: ${what}`);
  }

  async #run(): Promise<string[]> {
    const { hasLaptop, oldCount } = this.deployment;
    const old = slotsOf("old", oldCount).map((slot) => this.#start(slot));
    await this.#fleet.settled(old.map(({ app }) => app));
    await this.#writeAll(old[0]!, "first");
    if (hasLaptop) this.#fleet.start("laptop", { partitions });
    await this.#fleet.wait(hasLaptop ? 6_000 : 1_000);
    this.#keepChanging();
    await this.#deploy(old);
    for (const volume of this.#abandoned) this.#ledger.abandon(volume);
    const limitMs = limitMsOf(this.deployment);
    if (!(await this.#serves(limitMs)) && !(await this.#callOperator()))
      return [`not every key is writable after ${limitMs / 1_000} s`];
    this.#isDeploying = false;
    // Changes in flight end, and a laptop gets its chance.
    await this.#fleet.wait(hasLaptop ? 15_000 : 5_000);
    const violations = await this.sim.settle(this.#ledger.violations(this.#running[0]!.app.cache!), 10_000);
    await this.#writeAll(this.#running.at(-1)!, "last");
    return violations;
  }

  async #deploy(old: readonly Instance[]): Promise<void> {
    const next = slotsOf("new", this.deployment.newCount);
    switch (this.deployment.strategy) {
      case "rolling":
        for (let i = 0; i < Math.max(old.length, next.length); i++)
          await this.#replace(old.slice(i, i + 1), next.slice(i, i + 1));
        return;
      case "overlapping":
        return await this.#replace(old, next);
      case "stop first":
        await this.#replace(old, []);
        await this.#fleet.wait(downtimeMs);
        for (const slot of next) this.#start(slot);
        return;
      case "rollback": {
        await this.#replace(old.slice(0, 1), next);
        const started = this.#running.filter(({ version }) => version === "new");
        return await this.#replace(started, slotsOf("old", 1));
      }
    }
  }

  /** Starts `next`, and stops `old` when all instances are ready. An instance whose volume is in use starts afterwards. */
  async #replace(old: readonly Instance[], next: readonly Slot[]): Promise<void> {
    await this.#untilReady();
    const isPaused = this.deployment.stop === "pause";
    for (const { process } of isPaused ? old.map(({ app }) => app) : []) {
      process.pause();
      this.sim.schedule(pauseMs, () => process.resume());
    }
    const isFree = ({ slot }: Slot): boolean => !this.#running.some((one) => one.volume && one.slot === slot);
    const blocked = next.filter((slot) => !isFree(slot));
    for (const slot of next.filter(isFree)) this.#start(slot);
    if (old.length === 0) return;
    await this.#untilReady();
    const gapMs = this.sim.random.pick([0, 0, 20, 2_000]);
    for (const [i, instance] of old.entries()) {
      instance.isStopping = true;
      this.sim.schedule(i * gapMs, () => this.#stop(instance, this.deployment.stop));
    }
    await this.#fleet.until(() => old.every(({ app }) => app.process.isCrashed), 2 * graceMs);
    for (const slot of blocked.filter(isFree)) this.#start(slot);
  }

  #start({ version, slot }: Slot): Instance {
    const { network } = this.#fleet;
    const host = `${version}-${slot}-${this.#instances.length}`;
    const strangers = this.#instances.filter(
      (other) => other.version !== version && this.deployment.addresses === "unreachable",
    );
    network.partition([host], ["laptop", ...strangers.map(({ app }) => app.process.host)]);
    const volume = hasVolume(this.deployment, slot) ? `volume-${slot}` : undefined;
    const app = this.#fleet.start(volume ?? host, { host, partitions, hasDisk: volume !== undefined });
    const instance = { version, slot, app, volume, isReady: false, isStopping: false };
    app.joined = (handle) => {
      const { ring } = app.node!;
      const note = () =>
        this.#ledger.mapChanged(
          ring.map,
          this.#running.map((one) => one.app),
        );
      ring.on("map", note);
      note();
      void handle.whenReady().then(() => Object.assign(instance, { isReady: true }));
    };
    const giveUp = (): void => {
      instance.isReady ||=
        app.node === undefined && (app.events.includes("outsider") || app.errors.length > 0);
      if (app.node === undefined) app.process.after(refusedMs, giveUp);
    };
    giveUp();
    this.#instances.push(instance);
    this.#noteChange(`starts ${host}`);
    return instance;
  }

  #stop(instance: Instance, stop: Deployment["stop"]): void {
    const { app, volume } = instance;
    if (volume !== undefined) this.#ledger.stopping(app, volume);
    const exit = (wasKilled: boolean): void => {
      if (app.process.isCrashed) return;
      app.process.crash();
      if (this.deployment.addresses === "vanish") this.#fleet.network.vanish(app.process.host);
      const hasSuccessor = this.#running.some(
        ({ app, isStopping, version }) =>
          app.node &&
          !isStopping &&
          (version === instance.version || this.deployment.addresses !== "unreachable"),
      );
      this.#ledger.exited({
        app,
        volume,
        wasKilled: wasKilled && !survivesKills(this.deployment),
        hasSuccessor,
      });
      this.#noteChange(`${app.process.host} has ${wasKilled ? "been killed" : "exited"}`);
    };
    if (stop === "SIGKILL") return void exit(true);
    // Only a short grace period excuses a handover that doesn't finish.
    if (stop === "short grace") this.sim.schedule(this.sim.random.between(1, 30), () => exit(true));
    else this.sim.schedule(graceMs, () => exit(false));
    // An application with a signal listener first finishes its requests.
    const shutdownMs = this.sim.random.pick([undefined, undefined, 0, 1_500]);
    const shutDown = async (): Promise<void> => {
      if (shutdownMs !== undefined)
        await app.handle?.drain().then(() => sleep(app.process.runtime, shutdownMs));
      await app.handle?.leave();
    };
    app.process.run(() => void shutDown().then(() => exit(false)));
  }

  /** Applies the manual's remedies, where it says that they may be needed. Returns whether they have helped. */
  async #callOperator(): Promise<boolean> {
    if (mayNeedRestart(this.deployment) && this.#running.some(({ app }) => app.node === undefined)) {
      const outsiders = this.#running;
      for (const instance of outsiders) this.#stop(instance, "SIGKILL");
      for (const instance of outsiders) this.#start(instance);
      if (await this.#serves(limitMsOf(this.deployment))) return true;
    }
    const ring = this.#running[0]!.app.node?.ring;
    const lost = ring && unavailableIn(ring.map).holders.filter(({ id }) => this.#abandoned.includes(id));
    if (!lost?.length) return false;
    for (const member of lost)
      await this.sim.settle(ring!.call(ring!.coordinator, forgetMethod, member), 10_000);
    this.#noteChange("gives up disks");
    return await this.#serves(limitMsOf(this.deployment));
  }

  /** Waits until the running instances are members, and serve all partitions between them. */
  #serves(withinMs: number): Promise<boolean> {
    const nodes = this.#running.map(({ app }) => app);
    const serves = (): boolean =>
      nodes.every(({ node }) => node?.ring.isMember && isStable(node.ring.map)) &&
      nodes.flatMap(({ node }) => node!.ring.ownedPartitions()).length === partitions;
    return this.#poll(serves, this.#changedAtMs + withinMs);
  }

  async #untilReady(): Promise<void> {
    const running = this.#running;
    await this.sim.runUntil(() => running.every(({ isReady }) => isReady), readyMsMax);
    for (const instance of running) instance.isReady = true;
  }

  async #poll(holds: () => boolean, untilMs: number): Promise<boolean> {
    while (this.sim.nowMs < untilMs) {
      await this.#fleet.wait(250);
      if (holds()) return true;
    }
    return false;
  }

  #keepChanging(): void {
    if (!this.#isDeploying) return;
    const apps = this.#running.map(({ app }) => app).filter((app) => app.cache && !app.process.isPaused);
    if (apps.length > 0) void this.#ledger.change(this.sim.random.pick(apps).cache!);
    const isBusy = this.sim.nowMs - this.#changedAtMs < 2_000;
    this.sim.schedule(isBusy ? 150 : 2_000, () => this.#keepChanging());
  }

  #writeAll({ app }: Instance, value: string): Promise<unknown> {
    return this.sim.settle(
      Promise.all(this.#ledger.entries.map(({ key }) => app.cache!.set(key, value))),
      10_000,
    );
  }

  #noteChange(what: string): void {
    this.#changedAtMs = this.sim.nowMs;
    this.sim.trace("platform", what);
  }

  get #running(): Instance[] {
    return this.#instances.filter(({ app }) => !app.process.isCrashed);
  }

  /** The volumes that no running instance has mounted. */
  get #abandoned(): string[] {
    const mounted = this.#running.map(({ volume }) => volume);
    return this.#instances.flatMap(({ volume }) => (volume && !mounted.includes(volume) ? [volume] : []));
  }
}

function slotsOf(version: Slot["version"], count: number): Slot[] {
  return Array.from({ length: count }, (_, slot) => ({ version, slot }));
}

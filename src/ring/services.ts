/**
 * The services that keep this node in the cluster, and their reactions to each other. `wiring/` creates them in groups, from
 * the bottom up. A service is constructed with those below it, and reports upwards by events.
 */
import { EventEmitter } from "node:events";
import { RingcacheError } from "../base/errors.ts";
import { type StrandedNode, strandedNodeOf } from "./membership/stranded.ts";
import { describeNewerMap } from "./partition-map/newer-map.ts";
import { newlyDead, type PartitionMap, partners } from "./partition-map/partition-map.ts";
import { MapRestorer } from "./recovery/map-restorer.ts";
import type { Startup } from "./startup.ts";
import { type AdmissionServices, createAdmissionServices } from "./wiring/admission.ts";
import { type BaseServices, createBaseServices, type Environment } from "./wiring/base.ts";
import { createHealthServices, type HealthServices } from "./wiring/health.ts";
import { NodeFacts } from "./wiring/node-facts.ts";
import { createRecoveryServices, type RecoveryServices } from "./wiring/recovery.ts";

export interface ServiceEvents {
  /** A client has joined or left. */
  clients: [];
  /** A peer's crash is proven, or the reachable peers or the state of a replica have changed. */
  health: [];
  /** Requests that were waiting for a lease may be servable again. */
  lease: [];
  /** This incarnation was declared dead or has fenced itself. Listeners must stop all serving before they return. */
  fenced: [];
  /** A round of probes has found members missing. */
  missed: [];
  /** {@link RingServices.stranded} has changed. */
  stranded: [];
}

export class RingServices extends EventEmitter<ServiceEvents> {
  readonly base: BaseServices;
  readonly health: HealthServices;
  readonly admission: AdmissionServices;
  readonly recovery: RecoveryServices;
  readonly facts: NodeFacts;
  stranded: StrandedNode | undefined;
  readonly #environment: Environment;

  constructor(environment: Environment) {
    super();
    this.#environment = environment;
    this.base = createBaseServices(environment);
    this.health = createHealthServices(environment, this.base);
    this.admission = createAdmissionServices(environment, this.base, this.health);
    this.recovery = createRecoveryServices(environment, this.base, this.health, this.admission);
    this.facts = new NodeFacts(environment, this);
    this.#connectMembership();
    this.#connectHealth();
    this.#connectAdmission();
  }

  stop(): void {
    const { base, health, admission, recovery } = this;
    recovery.storeCopy.stop();
    admission.succession.stop();
    recovery.restorer.stop();
    health.crashDetector.stop();
    health.fencing.stop();
    health.heartbeats.stop();
    health.renewals.stop();
    base.membership.stop();
    admission.coordinator.stop();
    base.mapStore.close();
  }

  /** Why the cluster has no current partition map, and what an operator can do; empty if nothing is awaited. */
  get restoreWaitsFor(): string {
    const { restorer } = this.recovery;
    if (restorer instanceof MapRestorer && restorer.waitsFor !== "") return restorer.waitsFor;
    const { newerMap } = this.base.mapStore;
    return newerMap === undefined || this.facts.wasAdmitted
      ? ""
      : describeNewerMap(newerMap, this.#environment.config.platform);
  }

  /** Writes this node's record. Throws NODE_ID_IN_USE, COORDINATION_REFUSED and the errors of `startup`. */
  async register(startup: Startup): Promise<void> {
    const { membership } = this.base;
    const { storeCopy } = this.recovery;
    const { candidacy } = this.admission.succession;
    try {
      await startup.within(`the id ${membership.self.id} to be free`, membership.start(this.facts));
    } catch (error) {
      if (!(error instanceof RingcacheError && error.code === "NODE_ID_IN_USE")) throw error;
      // The ID may be taken because this store is a copy and its holder runs on the original. If so, report that
      // instead.
      await startup.within("the members", storeCopy.run(false));
      if (this.#environment.joinHistory !== undefined)
        await startup.within("the members", candidacy.assess());
      throw error;
    }
    void candidacy.watch();
    await startup.within("the members", storeCopy.run(true));
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const { membership } = this.base;
    this.facts.mapChanged(map);
    this.admission.succession.mapChanged(map, previous);
    membership.view.reach.follow(map);
    // Fail the calls to dead members. If one hangs, they would wait out their deadlines despite the new owners.
    for (const member of newlyDead(map, previous)) this.#environment.peers.giveUp(member);
    this.health.heartbeats.setMembers(membership.self, map.members, partners(map, membership.self.id));
    this.#updateCrashDetector();
    this.health.crashDetector.pruneProofs(map.members);
    this.#findStranded();
  }

  /** One sentence for each member or joining node whose address is unreachable from here. */
  addressProblems(): string[] {
    const refusals = this.admission.newcomers.refusals().map(({ why }) => why);
    return [...this.health.crashDetector.suspicions(), ...refusals];
  }

  /** Replicas that can't be placed don't count as missing. A single node is a valid deployment without them. */
  replicaWarnings(): string[] {
    const { backups, role } = this.#environment.config;
    const members = this.base.membership.living().length;
    if (role === "client" || members < 2 || members > backups) return [];
    return [`partitions have too few replicas, because --backups ${backups} needs ${backups + 1} members`];
  }

  #connectMembership(): void {
    const { membership, settingsComparison } = this.base;
    const { coordinator, offer, succession } = this.admission;
    membership.on("members", () => {
      settingsComparison.compare(membership.reports());
      succession.candidacy.reviewRefusals();
      coordinator.membersChanged();
      this.#findStranded();
    });
    membership.on("clients", () => {
      this.#updateCrashDetector();
      coordinator.upgrade.check();
      this.emit("clients");
      this.#findStranded();
    });
    membership.on("lease", () => this.emit("lease"));
    membership.on("fenced", () => {
      this.health.fencing.fence();
      offer.fenced(this.#environment.peers.self.incarnation);
      this.emit("fenced");
    });
    membership.on("beat", () => {
      void succession.beat(coordinator.isCoordinator);
      void this.recovery.storeCopy.recheck();
      coordinator.tick();
    });
  }

  #connectHealth(): void {
    const { crashDetector, heartbeats, renewals } = this.health;
    heartbeats.on("changed", () => {
      // The sooner the others know, the sooner an isolated node gives up its partitions.
      renewals.request();
      this.emit("health");
    });
    heartbeats.on("round", (round) => {
      round.mayRest = this.#checkHealth(round.ranMs);
    });
    crashDetector.on("dead", (peer) => {
      this.emit("health");
      this.admission.coordinator.processIsDead(peer);
    });
  }

  #connectAdmission(): void {
    const { coordinator, failedDisk, newcomers, succession } = this.admission;
    newcomers.on("changed", () => {
      this.health.renewals.request();
      coordinator.membersChanged();
    });
    succession.on("missed", () => {
      coordinator.planNow();
      this.emit("missed");
    });
    failedDisk.on("forgotten", () => this.emit("lease"));
  }

  /** Points the crash detector at the other members and the clients. Clients don't detect crashes. */
  #updateCrashDetector(): void {
    if (this.#environment.config.role === "client") return;
    const { mapStore, membership } = this.base;
    const others = [...mapStore.map.members.filter(({ dead }) => dead !== "gone"), ...membership.clients()];
    this.health.crashDetector.setMembers(others.filter(({ id }) => id !== membership.self.id));
  }

  #findStranded(): void {
    const { mapStore, membership } = this.base;
    const found = strandedNodeOf(membership.view, mapStore.map, membership.self.id);
    if (found?.id === this.stranded?.id && found?.isRefused === this.stranded?.isRefused) return;
    this.stranded = found;
    this.emit("stranded");
  }

  /**
   * Periodic check of state that changes without an event: peer leases arrive while the store lease is
   * expired, and peers stay unreachable. Returns true if nothing needs frequent checks.
   */
  #checkHealth(ranMs: number): boolean {
    const { heartbeats, isolation } = this.health;
    const { exchange, storeCopy } = this.recovery;
    const isHealthy = isolation.check(ranMs) && this.#environment.coordination.status === "connected";
    if (storeCopy.hasPassed) exchange.poll();
    if (!this.base.membership.leaseHolds) this.emit("lease");
    if (heartbeats.unreachable().length === 0) return isHealthy;
    this.emit("health");
    // Operations are blocked until the unreachable member's lease expires, so don't wait a whole heartbeat to
    // notice that.
    this.admission.coordinator.tick();
    return false;
  }
}

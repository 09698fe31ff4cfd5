/** Answers what `Membership` needs to know from the services that are built on it. */
import type { PeerAddress } from "../../peers/messages.ts";
import { presenceNameOf } from "../health/crash-detector.ts";
import type { MembershipFacts } from "../membership/facts.ts";
import { type LastMap, type MemberRecord, memberOfRecord } from "../membership/member-record.ts";
import { pollSourcesOf } from "../membership/shared-watch.ts";
import { type DiskReport, isPredecessor } from "../partition-map/disks.ts";
import { includes, isListedAlive, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import type { AdmissionServices } from "./admission.ts";
import type { BaseServices, Environment } from "./base.ts";
import type { HealthServices } from "./health.ts";
import type { RecoveryServices } from "./recovery.ts";

/** How long another node with this node's id has to answer a probe. */
const probeTimeoutMs = 1_000;

interface Services {
  readonly base: BaseServices;
  readonly health: HealthServices;
  readonly admission: AdmissionServices;
  readonly recovery: RecoveryServices;
}

export class NodeFacts implements MembershipFacts {
  readonly #environment: Environment;
  readonly #services: Services;
  /** This node's latest incarnation that appeared in a map. Once admitted, an incarnation stops offering its data. */
  #admittedIncarnation = "";

  constructor(environment: Environment, services: Services) {
    this.#environment = environment;
    this.#services = services;
  }

  get wasAdmitted(): boolean {
    return this.#admittedIncarnation !== "";
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap): void {
    const { self } = this.#services.base.membership;
    if (includes(map, self)) this.#admittedIncarnation = self.incarnation;
  }

  /** Empty until this node is admitted, so it watches the store itself. */
  pollSources(): readonly Member[] {
    const { config, selfWatchingMax } = this.#environment;
    const { base, admission } = this.#services;
    const { map } = base.mapStore;
    const isAdmitted = config.role === "client" || includes(map, base.membership.self);
    return isAdmitted ? pollSourcesOf(map, admission.coordinator.holder, selfWatchingMax) : [];
  }

  reach(): ReturnType<MembershipFacts["reach"]> {
    const { base, health, admission } = this.#services;
    const refusals = admission.newcomers.refusals();
    const reach = base.membership.view.reach.encode(health.heartbeats.reach());
    return refusals.length === 0 ? reach : { ...reach, refusals };
  }

  disk(): DiskReport | undefined {
    const { base, admission } = this.#services;
    if (this.#admittedIncarnation === base.membership.self.incarnation) return undefined;
    return admission.offer.report(admission.succession.candidacy.hasYielded);
  }

  /** An outsider reports no map. It may not restore one, but the members would wait for it if its map were newer. */
  lastMap(): LastMap | undefined {
    return this.isOutsider() ? undefined : this.#services.recovery.restorer.lastMap();
  }

  async isStillMember(): Promise<boolean> {
    // Clients aren't in the map, so a client can't tell whether it was declared dead. It rejoins.
    if (this.#environment.config.role === "client") return false;
    const { mapStore, membership } = this.#services.base;
    await mapStore.confirm();
    return isListedAlive(mapStore.map, membership.self);
  }

  async isAlive(peer: PeerAddress): Promise<boolean> {
    const { config, coordination, peers } = this.#environment;
    const name = presenceNameOf(config.platform, peer);
    const answers = [peers.probe(peer, probeTimeoutMs), coordination.seek(name, probeTimeoutMs)];
    return (await Promise.all(answers)).some((answer) => answer === "alive" || answer === "present");
  }

  hasExited(record: MemberRecord): Promise<boolean> {
    return this.#services.health.crashDetector.hasExited(record);
  }

  isPredecessor(record: MemberRecord): boolean {
    return isPredecessor(memberOfRecord(record), this.#environment.disk);
  }

  isOutsider(): boolean {
    return this.#services.admission.succession.candidacy.isOutsider;
  }
}

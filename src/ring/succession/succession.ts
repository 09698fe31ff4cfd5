/**
 * Runs the checks on which the succession of members depends, and takes this node out of the cluster when it yields or
 * is removed.
 */
import { EventEmitter } from "node:events";
import type { Bucket } from "../../coordination/coordination.ts";
import { warnUnlessLogged } from "../../telemetry/default-log.ts";
import type { Isolation } from "../health/isolation.ts";
import { RemovedMembers } from "../membership/removed-members.ts";
import { includes, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { Candidacy, type JoinHistory } from "./candidacy.ts";
import type { Context } from "./context.ts";
import { LoopbackCheck } from "./loopback-check.ts";
import { MissingMembers } from "./missing-members.ts";
import { Yielding } from "./yielding.ts";

export interface SuccessionOptions extends Context {
  readonly bucket: Bucket;
  readonly isolation: Isolation;
  /** Undefined if the node makes only one attempt to join. */
  readonly joinHistory: JoinHistory | undefined;
}

export interface SuccessionEvents {
  /** A round of probes has found members missing. */
  missed: [];
  /** An operator has removed this node, which must now hand its partitions over and leave. */
  removed: [];
}

export class Succession extends EventEmitter<SuccessionEvents> {
  readonly candidacy: Candidacy;
  readonly missing: MissingMembers;
  readonly loopback: LoopbackCheck;
  readonly #options: SuccessionOptions;
  readonly #removedMembers: RemovedMembers;
  readonly #yielding: Yielding;
  /** The warning that an operator has removed this node; otherwise empty. */
  #removalNotice = "";

  constructor(options: SuccessionOptions) {
    super();
    this.#options = options;
    this.#removedMembers = new RemovedMembers(options.bucket, () => this.#leaveIfRemoved());
    this.candidacy = new Candidacy(options, this.#removedMembers, options.joinHistory);
    this.missing = new MissingMembers(options);
    this.loopback = new LoopbackCheck(options, this.candidacy);
    this.#yielding = new Yielding(options);
  }

  get isRemoved(): boolean {
    return this.#removalNotice !== "";
  }

  /** Whether this node keeps its data when it is fenced, and may bring it back. */
  get retainsData(): boolean {
    return this.#options.localData.isAttached && !this.isRemoved && !this.candidacy.hasYielded;
  }

  get warnings(): string[] {
    return [this.missing.warning, this.#removalNotice || this.candidacy.problem].filter(Boolean);
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const { self } = this.#options.peers;
    const isAdmission = includes(map, self) && !includes(previous, self);
    if (isAdmission) this.candidacy.admitted();
    this.#yielding.mapChanged(map, isAdmission);
  }

  /** Must be called at every heartbeat. */
  async beat(isCoordinator: boolean): Promise<void> {
    void this.#yielding.check((claimants) => this.#yield(claimants));
    if (await this.missing.probe(isCoordinator)) this.emit("missed");
  }

  stop(): void {
    this.#removedMembers.stop();
    this.candidacy.isStopped = true;
  }

  #yield(claimants: readonly Member[]): void {
    const members = claimants.map(({ id }) => id);
    const message = `this node can't reach ${members.join(", ")}, whose claim to the cluster is better: leaving it to them`;
    this.#options.log.error({ event: "founder-yields", members }, message);
    warnUnlessLogged(this.#options.log, message, "JOIN_REFUSED");
    this.candidacy.hasYielded = true;
    this.candidacy.becomeOutsider(claimants);
    this.#options.isolation.leave();
  }

  #leaveIfRemoved(): void {
    const { log, membership } = this.#options;
    if (this.isRemoved || !this.#removedMembers.includes(membership.self)) return;
    this.#removalNotice = `${membership.self.id} was removed from the cluster with \`ringcache remove\`, and rejoins only if it is restarted`;
    log.error({ event: "removed" }, this.#removalNotice);
    this.candidacy.isStopped = true;
    this.emit("removed");
  }
}

/** Connects the rules that decide which nodes continue a cluster whose members are unreachable or gone. */

import type { Bucket } from "../coordination/coordination.ts";
import { Candidacy, type CandidacyOptions } from "./coordinator/candidacy.ts";
import { EmptyFounder } from "./coordinator/empty-founder.ts";
import { LostMembers, type LostMembersOptions } from "./coordinator/lost-members.ts";
import type { Isolation } from "./health/isolation.ts";
import { Removals } from "./membership/removals.ts";
import { memberOf, type PartitionMap } from "./partition-map/partition-map.ts";

export type SuccessionOptions = Omit<CandidacyOptions, "removals"> &
  LostMembersOptions & {
    readonly bucket: Bucket;
    readonly isolation: Pick<Isolation, "leave">;
    /** Whether this node's partitions have no entries. */
    isEmpty(): boolean;
    /** Hands all partitions over, and keeps this node from rejoining. */
    drain(): Promise<void>;
  };

export class Succession {
  readonly candidacy: Candidacy;
  readonly #options: SuccessionOptions;
  readonly #removals: Removals;
  readonly #founder: EmptyFounder;
  readonly #lostMembers: LostMembers;
  /** Empty unless an operator has removed this node. */
  #removalNotice = "";

  constructor(options: SuccessionOptions) {
    this.#options = options;
    this.#removals = new Removals(options.bucket, () => void this.#leaveIfRemoved());
    this.candidacy = new Candidacy({ ...options, removals: this.#removals });
    this.#lostMembers = new LostMembers(options);
    this.#founder = new EmptyFounder({
      ...options,
      yieldTo: (applicants) => {
        this.candidacy.yieldTo(applicants);
        options.isolation.leave();
      },
    });
  }

  get isRemoved(): boolean {
    return this.#removalNotice !== "";
  }

  get warnings(): string[] {
    return [this.#lostMembers.warning, this.#removalNotice || this.candidacy.problem].filter(
      (text) => text !== "",
    );
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const { id, incarnation } = this.#options.peers.self;
    const includesSelf = (one: PartitionMap): boolean => memberOf(one, id)?.incarnation === incarnation;
    const isAdmission = includesSelf(map) && !includesSelf(previous);
    if (isAdmission) this.candidacy.admitted();
    this.#founder.mapChanged(map, isAdmission);
    this.#lostMembers.mapChanged(map, previous);
  }

  /** To be called at every heartbeat. */
  beat(): void {
    void this.#founder.check();
    void this.#lostMembers.check();
  }

  stop(): void {
    this.#removals.stop();
    this.candidacy.stop();
  }

  async #leaveIfRemoved(): Promise<void> {
    const { drain, log, membership } = this.#options;
    if (this.isRemoved || !this.#removals.includes(membership.self)) return;
    this.#removalNotice = `${membership.self.id} was removed from the cluster with \`ringcache remove\`, and rejoins only if it is restarted`;
    log.error({ event: "removed" }, this.#removalNotice);
    this.candidacy.stop();
    await drain();
    await membership.isolate();
  }
}

/**
 * Tracks the injected faults and which nodes may look failed to the others. This keeps concurrent failures
 * within what the cluster guarantees to survive, and decides which failed operations are excused.
 */
import {
  type Assignment,
  isAtRest,
  livingMembers,
  memberOf,
  type PartitionMap,
} from "../../../src/ring/partition-map/partition-map.ts";
import { type Cluster, type ClusterNode, leaseMs } from "../cluster.ts";

const tickMs = 100;
/** The time after a failure ends for its consequences to finish, such as marking a node dead. */
const settleMs = 2_500;
/** Disturbances that follow one another more closely than this add up to a long one. */
const restMs = 2_000;
/**
 * The time from the store's return until leases are renewed, failed nodes are marked dead and waiting
 * operations have run.
 */
const recoveryMs = 2 * leaseMs + 4_000;

/**
 * Within this time, two nodes that can't reach each other have reported it and placement has been replanned.
 */
const placedWithinMs = 7_000;

/** A fault that makes nodes fail. It counts until the cluster is fully replicated again. */
interface Failure {
  readonly ids: readonly string[];
  /** How many nodes count as failed. A long cut of a link counts as one of its two ends. */
  readonly weight: number;
  /** The other nodes can't distinguish it from a cut link, so they compare which nodes can reach which. */
  readonly silent: boolean;
  /** The only two members, or the only two healthy ones, are cut off from each other. */
  readonly isTear: boolean;
  /** Two nodes are cut off from each other but reach all others, so both stay members and keep serving. */
  readonly isBridged: boolean;
  /** Partitions wait until nodes are back with their disks. */
  readonly isTotal: boolean;
  readonly fromMs: number;
  endedAtMs: number;
}

export class Health {
  /**
   * In a run without a failure budget: faults have combined so that data may be lost even if the partition
   * map shows no loss.
   */
  overstepped = false;
  readonly #cluster: Cluster;
  readonly #published: () => PartitionMap | undefined;
  readonly #failures = new Set<Failure>();
  /** When each failure and each outage of the store began. */
  readonly #begins: number[] = [];
  /** Short disturbances under way, and when the last one ended. */
  readonly #touches = new Map<string, { active: number; endedAtMs: number }>();
  readonly #impairedAtMs = new Map<string, number>();
  readonly #troubledAtMs: Float64Array;
  #storeAwayAtMs = Number.NEGATIVE_INFINITY;
  #totalAtMs = Number.NEGATIVE_INFINITY;
  #wipe: Failure | undefined;
  #answeredSinceWipeMs = 0;

  constructor(cluster: Cluster, published: () => PartitionMap | undefined) {
    this.#cluster = cluster;
    this.#published = published;
    this.#troubledAtMs = new Float64Array(cluster.partitions).fill(Number.NEGATIVE_INFINITY);
    this.#tick();
  }

  /** The number of members in the published map, excluding dead and leaving ones. */
  get members(): number {
    const leaves = (id: string): boolean =>
      this.#cluster.nodes.some((node) => node.id === id && node.state === "leaving");
    return this.#published()?.members.filter(({ dead, id }) => dead === "" && !leaves(id)).length ?? 0;
  }

  /** The number of members that are up and not suspected of failure. */
  get healthyCount(): number {
    return this.#cluster.up.filter(({ id }) => this.#isHealthyMember(id)).length;
  }

  /**
   * Whether a short fault would stay below a failure, because each of the nodes has recovered from its last
   * one.
   */
  isHarmless(ids: readonly string[]): boolean {
    return ids.every((id) => {
      const touch = this.#touches.get(id);
      return touch === undefined || (touch.active === 0 && this.#nowMs >= touch.endedAtMs + restMs);
    });
  }

  touch(ids: readonly string[]): () => void {
    for (const id of ids) {
      const touch = this.#touches.get(id) ?? { active: 0, endedAtMs: 0 };
      this.#touches.set(id, touch);
      touch.active++;
    }
    return () => {
      for (const id of ids) {
        const touch = this.#touches.get(id)!;
        touch.active--;
        touch.endedAtMs = this.#nowMs;
      }
    };
  }

  /**
   * Whether every partition keeps a copy if `ids` fail now, in addition to the current failures. Unreachable
   * nodes decide among themselves which side continues, so at most `replicaCount` of them may fail at once.
   */
  mayFail(ids: readonly string[], { silent, weight }: { silent: boolean; weight: number }): boolean {
    if (this.#wipe !== undefined || !this.remains(ids)) return false;
    const failures = [...this.#failures];
    if (silent || failures.some((failure) => failure.silent)) {
      const failed = failures.reduce((sum, failure) => sum + failure.weight, weight);
      if (failed > this.#cluster.replicaCount) return false;
    }
    const map = this.#published();
    return map === undefined || map.assignments.every((assignment) => this.#survives(assignment, ids));
  }

  /** Whether a node may have failed and replication may not be fully restored. */
  get hasFailures(): boolean {
    return this.#failures.size > 0;
  }

  get isTorn(): boolean {
    return [...this.#failures].some(({ isTear }) => isTear);
  }

  /**
   * Whether removing the node would leave only two, one of which may be cut off. Either of those might then
   * fence itself.
   */
  wouldTear(id: string): boolean {
    const stay = this.#cluster.nodes.filter((node) => node.id !== id && node.state !== "leaving");
    return stay.length <= 2 && [...this.#failures].some(({ silent }) => silent);
  }

  /** Whether a healthy member outside `ids` remains to receive replicas. */
  remains(ids: readonly string[]): boolean {
    return this.#cluster.up.some(({ id }) => !ids.includes(id) && this.#isHealthyMember(id));
  }

  /** Records the start of a failure of these nodes. Returns a function that ends it. */
  fail(
    ids: readonly string[],
    {
      isTear = false,
      isBridged = false,
      isTotal = false,
      ...rest
    }: Pick<Failure, "silent" | "weight"> & Partial<Failure>,
  ): () => void {
    const fromMs = this.#nowMs;
    const endedAtMs = Number.POSITIVE_INFINITY;
    const failure: Failure = { ...rest, ids, isTear, isBridged, isTotal, fromMs, endedAtMs };
    if (this.#wipe !== undefined) this.overstepped = true;
    this.#failures.add(failure);
    this.#begins.push(this.#nowMs);
    this.#sample();
    return () => {
      failure.endedAtMs = this.#nowMs;
    };
  }

  /** After a wipe only the nodes have the partition map, so none of them may fail at the same time. */
  mayWipe(): boolean {
    return this.#failures.size === 0 && this.#cluster.store.isAvailable;
  }

  /**
   * How long the store has been available since it was wiped. Undefined if there is no wipe to recover from.
   */
  get answeredSinceWipeMs(): number | undefined {
    return this.#wipe && this.#answeredSinceWipeMs;
  }

  wiped(): void {
    if (!this.mayWipe()) this.overstepped = true;
    const nowMs = this.#nowMs;
    this.#answeredSinceWipeMs = 0;
    const nothing = { ids: [], weight: 0, silent: false, isTear: false, isBridged: false, isTotal: false };
    this.#wipe = { ...nothing, fromMs: nowMs, endedAtMs: nowMs };
    this.#begins.push(this.#nowMs);
  }

  outageBegins(): void {
    this.#begins.push(this.#nowMs);
    this.#sample();
  }

  /**
   * Checks placement when a long cut between `a` and `b` is the only fault. Returns a violation message if
   * one is still planned as a replica for the other although other nodes are available, and otherwise an
   * empty string.
   */
  misplaced(a: string, b: string): string {
    const map = this.#published();
    const { replicaCount, hasZones } = this.#cluster;
    const [failure] = this.#failures;
    const isThis = failure?.isBridged === true && [a, b].every((id) => failure.ids.includes(id));
    // A node that started during the cut needs its own time to detect it.
    const since = this.#cluster.up.filter(({ id }) => id === a || id === b).map(({ upSinceMs }) => upSinceMs);
    const fromMs = Math.max(failure?.fromMs ?? 0, ...since);
    const isLong = isThis && failure.endedAtMs > this.#nowMs && this.#nowMs - fromMs >= placedWithinMs;
    if (map === undefined || hasZones || this.#storeIsAway || this.#failures.size !== 1 || !isLong) return "";
    const others = livingMembers(map).filter(({ id, leaving }) => !leaving && id !== a && id !== b);
    if (others.length < replicaCount) return "";
    const isAtBoth = ({ owner, incoming, wanted }: Assignment): boolean => {
      const next = incoming === "" ? owner : incoming;
      return (next === a && wanted.includes(b)) || (next === b && wanted.includes(a));
    };
    const partition = map.assignments.findIndex(isAtBoth);
    return partition < 0
      ? ""
      : `partition ${partition} is placed on ${a} and ${b}, which can't reach each other`;
  }

  /** Whether the other nodes may consider this one dead. */
  mayBeConsideredDead(id: string): boolean {
    for (const { ids, isBridged } of this.#failures) {
      // Any concurrent failure may affect the node that bridges the cut.
      if (ids.includes(id) && !(isBridged && this.#failures.size === 1)) return true;
    }
    return this.#wipe !== undefined;
  }

  /**
   * Whether `ids` is a pair that a healthy third member would bridge if they were cut off from each other
   * now.
   */
  mayBridge(ids: readonly string[]): boolean {
    return ids.length === 2 && this.#failures.size === 0 && this.remains(ids);
  }

  /** Whether no current failure or store wipe affects the node. */
  isHealthy(id: string): boolean {
    for (const { ids } of this.#failures) if (ids.includes(id)) return false;
    return this.#wipe === undefined;
  }

  /** Whether the injected faults excuse an operation's failure. */
  excuses(node: string, partition: number, fromMs: number, untilMs: number): boolean {
    const since = fromMs - tickMs;
    if (this.#totalAtMs >= since) return true;
    if ((this.#impairedAtMs.get(node) ?? Number.NEGATIVE_INFINITY) >= since) return true;
    if (this.#troubledAtMs[partition]! >= since) return true;
    // The deadline covers one fault at a time. Two overlapping faults may outlast it.
    return this.#begins.filter((atMs) => atMs >= fromMs - recoveryMs && atMs <= untilMs).length >= 2;
  }

  get #nowMs(): number {
    return this.#cluster.sim.nowMs;
  }

  get #storeIsAway(): boolean {
    return this.#nowMs - this.#storeAwayAtMs < recoveryMs;
  }

  #tick(): void {
    if (this.#cluster.store.isAvailable) this.#answeredSinceWipeMs += tickMs;
    this.#sample();
    this.#settle();
    this.#cluster.sim.schedule(tickMs, () => this.#tick());
  }

  #sample(): void {
    const { store, nodes, replicaCount } = this.#cluster;
    for (const { isTotal } of this.#failures) if (isTotal) this.#totalAtMs = this.#nowMs;
    if (!store.isAvailable || this.#wipe !== undefined) this.#storeAwayAtMs = this.#nowMs;
    for (const node of nodes) {
      if (this.mayBeConsideredDead(node.id) || !this.#isMember(node))
        this.#impairedAtMs.set(node.id, this.#nowMs);
    }
    if (!this.#storeIsAway) return;
    this.#published()?.assignments.forEach((assignment, partition) => {
      const steady =
        replicaCount > 0 &&
        assignment.replicas.length > 0 &&
        assignment.incoming === "" &&
        assignment.replicas.length === assignment.wanted.length &&
        assignment.wanted.every((id) => assignment.replicas.includes(id)) &&
        [assignment.owner, ...assignment.replicas].every((id) => this.#isHealthyMember(id)) &&
        // The store may have failed right after accepting the map, before any node saw it.
        nodes.some(({ cache }) => (cache?.ring.map.assignments[partition]?.term ?? 0) >= assignment.term);
      if (!steady) this.#troubledAtMs[partition] = this.#nowMs;
    });
  }

  /** Clears ended failures once the cluster is fully replicated and its membership is current. */
  #settle(): void {
    if (this.#failures.size === 0 && this.#wipe === undefined) return;
    const map = this.#published();
    if (map === undefined || !isAtRest(map)) return;
    const steadySinceMs = this.#nowMs - settleMs;
    if (this.#wipe !== undefined) {
      if (this.#answeredSinceWipeMs > leaseMs + settleMs) this.#wipe = undefined;
      return;
    }
    if (this.#storeAwayAtMs > steadySinceMs) return;
    for (const failure of this.#failures) {
      if (failure.endedAtMs > steadySinceMs) continue;
      const back = this.#cluster.up.filter((node) => failure.ids.includes(node.id));
      if (back.every((node) => this.#isMember(node))) this.#failures.delete(failure);
    }
  }

  #isMember({ id, cache }: ClusterNode): boolean {
    const map = this.#published();
    const member = map === undefined ? undefined : memberOf(map, id);
    return member?.dead === "" && member.incarnation === cache?.ring.incarnation;
  }

  /**
   * Whether the member in the published map may be running. A node that is still starting may already be a
   * member.
   */
  #mayRun(id: string): boolean {
    const node = this.#cluster.nodes.find((each) => each.id === id);
    return node !== undefined && (node.cache === undefined || this.#isMember(node));
  }

  /** Whether the node is certainly a running, healthy member. */
  #isHealthyMember(id: string): boolean {
    const node = this.#cluster.nodes.find((each) => each.id === id);
    return node !== undefined && this.#isMember(node) && this.isHealthy(id);
  }

  #survives(assignment: Assignment, ids: readonly string[]): boolean {
    if (assignment.owner === "") return true;
    const named = [assignment.owner, ...assignment.replicas];
    if (!named.some((id) => ids.includes(id) && this.#mayRun(id))) return true;
    // A failing owner may have dropped a surplus replica with a map update that is still in flight.
    const ownerStays = this.#isHealthyMember(assignment.owner) && !ids.includes(assignment.owner);
    const certain = ownerStays ? named : assignment.replicas.filter((id) => assignment.wanted.includes(id));
    return certain.some((id) => !ids.includes(id) && this.#isHealthyMember(id));
  }
}

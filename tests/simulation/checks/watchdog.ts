/**
 * Continuously checks cluster-wide invariants from outside the nodes, such as a single owner per partition,
 * consistent replicas and increasing epochs.
 */
import type { ReplicaState } from "../../../src/node/partition-host/cache-host.ts";
import { hasDisk } from "../../../src/ring/partition-map/disks.ts";
import {
  type Assignment,
  aboutOf,
  isAtRest,
  isDifferentCluster,
  lostPartitions,
  type Member,
  memberOf,
  namedIn,
  type PartitionMap,
} from "../../../src/ring/partition-map/partition-map.ts";
import type { Cluster, ClusterNode } from "../cluster.ts";
import type { Health } from "../faults/health.ts";
import { describeMap } from "../map-text.ts";
import type { Hooks } from "./hooks.ts";
import { BaseMissing, publishedMap } from "./published-map.ts";
import type { Rollback } from "./rollbacks.ts";

/** Not every change of who serves emits an event, so all nodes are also checked periodically. */
const checkEveryEvents = 64;
const compareEveryEvents = 256;
/** The allowed overshoot of the memory limit: one request and its replicated writes. */
const overBytesMax = 80 * 1024;

export interface WatchdogOptions {
  readonly cluster: Cluster;
  /** Failures stay within what the cluster tolerates, so no data may be lost. */
  readonly careful: boolean;
  readonly hooks: Hooks | undefined;
  /** Full nodes refuse writes instead of evicting. */
  readonly refusesWhenFull: boolean;
  violation(kind: string, what: string): void;
}

export class Watchdog {
  /** How often a partition was handed from one node to another. */
  handoffs = 0;
  /** How often a replica became the owner. */
  promotions = 0;
  /** Partitions that a map has restarted empty. */
  readonly lost = new Set<number>();
  /** Partitions that resumed from a disk after a power loss. */
  readonly rollbacks: Rollback[] = [];
  health: Health | undefined;
  readonly #cluster: Cluster;
  readonly #options: WatchdogOptions;
  /** The incarnation that served each ownership epoch, keyed by partition and starting epoch. */
  readonly #ownershipEpochs = new Map<string, string>();
  readonly #maps = new Map<string, PartitionMap>();
  #published: PartitionMap | undefined;
  #wiped = false;
  #everWiped = false;
  #dirty = true;

  constructor(options: WatchdogOptions) {
    const { cluster } = options;
    this.#cluster = cluster;
    this.#options = options;
    this.#watchMap(cluster);
    cluster.onUp = (node) => this.#watchNode(node);
    cluster.sim.onEvent = (events) => {
      if (this.#dirty || events % checkEveryEvents === 0) this.#checkOwnersAndQueues();
      if (events % compareEveryEvents !== 0) return;
      this.#checkReplicas();
      if (options.refusesWhenFull) this.#checkMemory();
    };
  }

  /** The latest map in the store, even if no node has seen it yet. */
  get published(): PartitionMap | undefined {
    return this.#published;
  }

  /** Why the cluster isn't stable yet, or undefined if it is. */
  whyUnstable(): string | undefined {
    const { nodes, up } = this.#cluster;
    const map = this.#published;
    if (map === undefined || this.#wiped) return "no partition map";
    if (up.length !== nodes.length) {
      return `not up: ${nodes.filter((node) => node.state !== "up").map((node) => `${node.id} ${node.state}`)}`;
    }
    const members = map.members.map((member) => member.id).sort();
    const expected = up.map((node) => node.id).sort();
    if (members.join() !== expected.join()) return `the members are ${members}, expected ${expected}`;
    if (!isAtRest(map)) return "partitions are moving, or lack owners or replicas";
    return this.#unbalanced(map, expected) ?? this.#wrongAbout(map);
  }

  /** Describes a replica that is kept although the map doesn't list it, if there is one. */
  surplusReplica(): string | undefined {
    for (const [partition, assignment] of (this.#published?.assignments ?? []).entries()) {
      const kept = this.#cluster.up.find(
        ({ id, cache }) => !namedIn(assignment, id) && cache!.copy(partition),
      );
      if (kept !== undefined)
        return `${kept.id} still holds partition ${partition}, which is not assigned to it`;
    }
    return undefined;
  }

  /**
   * Describes a replica that differs from its owner, if there is one. Without client writes, only expiry
   * causes a difference, and only briefly.
   */
  divergedReplica(): string | undefined {
    let found: string | undefined;
    this.#eachReplica((partition, owner, id, replica) => {
      if (replica?.lsn === owner.lsn && replica.digest() === owner.digest()) return;
      found = `the replica of partition ${partition} on ${id} differs from its owner`;
    });
    return found;
  }

  #watchMap(cluster: Cluster): void {
    cluster.store.open(`${cluster.clusterName}-ring`, {}).listeners.add({
      push: ({ key, value }) => {
        if (key !== "table" || value === undefined) return;
        const map = this.#read(value);
        if (map === undefined) this.#lost();
        else this.#mapPublished(map);
      },
      wiped: () => this.#lost(),
    });
  }

  /** Returns undefined if the stored map is corrupt. */
  #read(value: Uint8Array): PartitionMap | undefined {
    const { clusterName, store } = this.#cluster;
    try {
      return publishedMap(value, (key) => store.peek(`${clusterName}-ring`, key));
    } catch (error) {
      if (error instanceof BaseMissing)
        this.#violation("base", `the base of a published partition map is missing: ${error.message}`);
      return undefined;
    }
  }

  #lost(): void {
    this.#wiped = true;
    this.#everWiped = true;
  }

  #watchNode(node: ClusterNode): void {
    this.#cluster.disks?.markUp(node.id);
    const { ring } = node.cache!;
    const mark = (): void => {
      this.#dirty = true;
    };
    ring.on("owned", mark);
    ring.on("lease", mark);
    ring.on("map", (map, before) => {
      mark();
      this.#checkMonotonic(before, map, `at ${node.id}`);
    });
    mark();
  }

  /** Checks that no two processes serve the same partition, and that every queue is within its bound. */
  #checkOwnersAndQueues(): void {
    this.#dirty = false;
    const { nodes, partitions } = this.#cluster;
    const running = nodes.filter((node) => node.cache !== undefined && !node.process.isCrashed);
    for (let partition = 0; partition < partitions; partition++) {
      let owner = "";
      for (const node of running) {
        const { id, cache } = node;
        const { ring } = cache!;
        if (!ring.serves(partition)) continue;
        if (this.#options.hooks?.isReady(node, partition) === false) {
          this.#violation(
            "hooks",
            `${id} serves partition ${partition} while its application is not ready for it`,
          );
        }
        if (owner !== "") this.#violation("owners", `${owner} and ${id} both serve partition ${partition}`);
        owner = id;
        const ownershipEpoch = `${partition}/${ring.map.assignments[partition]!.ownershipEpoch}`;
        const other = this.#ownershipEpochs.get(ownershipEpoch) ?? ring.incarnation;
        if (other !== ring.incarnation)
          this.#violation(
            "owners",
            `${id} and another node both served in ownership epoch ${ownershipEpoch}`,
          );
        else this.#ownershipEpochs.set(ownershipEpoch, other);
      }
    }
    for (const { id, cache } of running) {
      for (const { name, size, max } of cache!.queues()) {
        if (size > max) this.#violation("queue", `${name} of ${id} holds ${size}, more than ${max}`);
      }
    }
  }

  #checkMemory(): void {
    for (const { id, cache } of this.#cluster.up) {
      const { memory_bytes: usedBytes, memory_max_bytes: maxBytes } = cache!.stats();
      if (usedBytes <= maxBytes + overBytesMax) continue;
      this.#violation("memory", `${id} is over its memory limit and still accepts writes`);
    }
  }

  /**
   * A replica in its owner's ownership epoch must never be ahead of the owner, and must match it at the same
   * LSN.
   */
  #checkReplicas(): void {
    this.#eachReplica((partition, owner, id, replica) => {
      if (replica === undefined || replica.ownershipEpoch !== owner.ownershipEpoch || replica.lsn < owner.lsn)
        return;
      if (replica.lsn > owner.lsn) {
        this.#violation("divergence", `partition ${partition}: ${id} is ahead of its owner`);
      } else if (replica.digest() !== owner.digest()) {
        this.#violation(
          "divergence",
          `partition ${partition}: ${id} differs from its owner at write ${replica.lsn}`,
        );
      }
    });
  }

  /** Visits the replicas of every partition that its assigned owner is serving. */
  #eachReplica(
    visit: (partition: number, owner: ReplicaState, id: string, replica: ReplicaState | undefined) => void,
  ): void {
    const nodes = new Map(this.#cluster.up.map(({ id, cache }) => [id, cache!]));
    for (const [partition, { owner, replicas }] of (this.#published?.assignments ?? []).entries()) {
      const node = nodes.get(owner);
      const state = node?.ring.serves(partition) === true ? node.copy(partition) : undefined;
      if (state === undefined) continue;
      for (const id of replicas) visit(partition, state, id, nodes.get(id)?.copy(partition));
    }
  }

  #mapPublished(map: PartitionMap): void {
    const latest = this.#published;
    this.#published = map;
    this.#maps.set(nameOf(map), map);
    this.#cluster.sim.trace("map", describeMap(map, latest));
    const rebuilt = this.#wiped;
    this.#wiped = false;
    if (latest === undefined) return;
    const before = rebuilt ? (this.#unseen(map) ?? latest) : latest;
    // A cluster that was founded on the empty store is discarded when a member of the original one returns.
    const isReplaced = !rebuilt && !this.#options.careful && isDifferentCluster(map.history, latest.history);
    if (isReplaced || (rebuilt && !this.#survived(before))) {
      for (let partition = 0; partition < map.assignments.length; partition++) this.lost.add(partition);
      this.#ownershipEpochs.clear();
      return;
    }
    // After a wipe, epochs may skip: a member may restore a map that another member has already restored.
    if (map.epoch !== before.epoch + 1 && !(this.#everWiped && map.epoch > before.epoch)) {
      this.#violation("epoch", `epoch ${before.epoch} was followed by ${map.epoch}`);
    }
    this.#checkMonotonic(before, map, "as published");
    const lost = lostPartitions(map, before);
    if (this.#cluster.disks !== undefined) {
      // Either none of their data was on a disk yet, or the history check will detect the loss.
      for (const partition of lost) this.#lostWithDisks(partition, before);
    } else for (const partition of lost) this.lost.add(partition);
    if (lost.length > 0 && this.#options.careful && this.#cluster.disks === undefined) {
      this.#violation("lost", `partition map ${map.epoch} declares partitions ${lost} lost`);
    }
    map.assignments.forEach((assignment, partition) => {
      this.#assignmentChanged(before.assignments[partition]!, assignment, partition, before, map);
    });
    if (this.#options.careful) for (const member of before.members) this.#checkDeath(member, map);
  }

  /**
   * If no running node saw the last maps before the wipe, returns the earlier map from which this one was
   * restored.
   */
  #unseen({ history }: PartitionMap): PartitionMap | undefined {
    if (history === undefined) return undefined;
    const { id, restoredFrom } = history;
    const isSeen = this.#cluster.nodes.some(({ cache }) => {
      const known = cache?.ring.map;
      return known?.history?.id === id && known.epoch > restoredFrom;
    });
    return isSeen ? undefined : this.#maps.get(nameOf({ epoch: restoredFrom, history }));
  }

  /** Whether any member from before the wipe is still running, and so can know the earlier maps. */
  #survived({ members }: PartitionMap): boolean {
    return this.#cluster.nodes.some(({ cache }) =>
      members.some(({ incarnation }) => incarnation === cache?.ring.incarnation),
    );
  }

  #assignmentChanged(
    was: Assignment,
    assignment: Assignment,
    partition: number,
    before: PartitionMap,
    map: PartitionMap,
  ): void {
    const what = `partition ${partition} in map ${map.epoch}`;
    // No ownership epoch begins for a dead owner whose disk is being waited for.
    const isAwaited = memberOf(map, assignment.owner)?.dead !== "";
    const isNewOwnership =
      (assignment.owner !== was.owner && !isAwaited) || assignment.ownershipEpoch !== was.ownershipEpoch;
    if (
      assignment.owner !== was.owner ||
      isNewOwnership ||
      assignment.replicas.join() !== was.replicas.join()
    ) {
      if (assignment.term !== map.epoch)
        this.#violation("term", `${what}: the assignment changed without a new term`);
    }
    if (isNewOwnership && assignment.ownershipEpoch !== map.epoch)
      this.#violation("term", `${what}: a new ownership epoch differs from the map epoch`);
    if (isNewOwnership && assignment.came !== "empty") {
      if (assignment.came === "handover") {
        this.handoffs++;
        this.#handedOver(was, partition, before);
      } else this.promotions++;
      // A restarted holder resumes the partition, or a node that joins at the same time with even newer data.
      const joins = (id: string): boolean =>
        memberOf(map, id)?.dead === "" &&
        memberOf(map, id)!.incarnation !== memberOf(before, id)?.incarnation;
      const holders = holdersOf(was);
      const resumed = holders.includes(assignment.owner)
        ? [assignment.owner]
        : holders.filter((id) => joins(id) && joins(assignment.owner));
      const isBack = this.#cluster.disks !== undefined && resumed.length > 0;
      if (isBack) this.#rolledBack(partition, resumed);
      const hasWoken =
        was.owner === assignment.owner &&
        this.#cluster.fenced.has(memberOf(before, assignment.owner)!.incarnation);
      if (!isBack && !hasWoken && !was.replicas.includes(assignment.owner))
        this.#violation("replicas", `${what}: the new owner ${assignment.owner} was not a replica`);
    }
    const gone = droppedHolders(was, assignment, before, map);
    if (gone.length === 0) return;
    // A node that may be cut off from some peers is allowed to continue with the rest.
    const excused = (id: string): boolean => this.health?.isHealthy(id) === false || !this.#runs(id);
    const complete = was.wanted.every((id) => [assignment.owner, ...assignment.replicas].includes(id));
    if (!complete && !excused(was.owner) && !gone.every(excused)) {
      this.#violation("replicas", `${what}: the replicas on ${gone} were dropped without replacement`);
    }
  }

  #lostWithDisks(partition: number, { members, assignments }: PartitionMap): void {
    const holders = holdersOf(assignments[partition]!);
    this.#rolledBack(partition, holders);
    // If all holders' disks have failed, the data was only in memory and may be lost.
    const isLost = holders.every((id) => this.#cluster.disks!.hasFailed(id));
    if (isLost && !members.some((member) => holders.includes(member.id) && hasDisk(member))) {
      this.lost.add(partition);
    }
  }

  /** Records that the partition resumes from the disk of one of `ids`. */
  #rolledBack(partition: number, ids: readonly string[]): void {
    const { disks, sim } = this.#cluster;
    for (const id of ids) {
      for (const atMs of disks!.lossesOf(id)) this.rollbacks.push({ partition, atMs, untilMs: sim.nowMs });
    }
  }

  /** Checks that `onRelease` has finished, because the next owner may now run `onOwn`. */
  #handedOver({ owner }: Assignment, partition: number, before: PartitionMap): void {
    const node = this.#cluster.nodes.find(({ id }) => id === owner);
    // If the node was declared dead, its `onRelease` runs later.
    const isSame = memberOf(before, owner)?.incarnation === node?.cache?.ring.incarnation;
    if (isSame && node !== undefined && this.#options.hooks?.has(node, partition) === true) {
      this.#violation("hooks", `partition ${partition} moved before onRelease finished on ${owner}`);
    }
  }

  /** Checks that a node that was merely slow isn't declared dead. */
  #checkDeath(member: Member, map: PartitionMap): void {
    const now = memberOf(map, member.id);
    if (member.dead !== "" || member.leaving) return;
    if (now?.incarnation === member.incarnation && now.dead === "") return;
    const node = this.#cluster.nodes.find(({ id }) => id === member.id);
    const lives = node?.state === "up" && node.cache!.ring.incarnation === member.incarnation;
    if (lives && this.health?.mayBeConsideredDead(member.id) !== true) {
      this.#violation("death", `partition map ${map.epoch} wrongly marks ${member.id} dead`);
    }
  }

  #runs(id: string): boolean {
    return this.#cluster.nodes.some((node) => node.id === id && node.cache !== undefined);
  }

  #checkMonotonic(before: PartitionMap, after: PartitionMap, where: string): void {
    if (after.epoch <= before.epoch)
      this.#violation("epoch", `the epoch did not increase: ${before.epoch} to ${after.epoch} ${where}`);
    after.assignments.forEach((assignment, partition) => {
      const was = before.assignments[partition]!;
      if (
        assignment.term < was.term ||
        assignment.ownershipEpoch < was.ownershipEpoch ||
        assignment.term > after.epoch ||
        assignment.ownershipEpoch > assignment.term
      ) {
        const change = `term ${was.term} to ${assignment.term}, ownership epoch ${was.ownershipEpoch} to ${assignment.ownershipEpoch}`;
        this.#violation("term", `partition ${partition}: ${change} in map ${after.epoch} ${where}`);
      }
    });
  }

  #unbalanced(map: PartitionMap, ids: readonly string[]): string | undefined {
    const owned = ids.map((id) => map.assignments.filter((assignment) => assignment.owner === id).length);
    const limits = ids.map((id) => aboutOf(memberOf(map, id)!).memory!);
    const areEqual = new Set(limits).size === 1;
    // Members that have refused partitions get fewer than their shares.
    const haveRoom = map.members.every((member) => aboutOf(member).refused === undefined);
    const zones = new Set(map.members.map(({ zone }) => zone)).size > 1;
    const domains = new Set(map.members.map(({ id, zone }) => (zones && zone) || id)).size;
    // With fewer failure domains than copies, the domains own equal parts whatever their memory.
    const isProportional = haveRoom && (areEqual || domains > this.#cluster.replicaCount);
    if (isProportional && !isInProportion(owned, limits))
      return `unbalanced owners: ${owned} for memory limits ${limits}`;
    for (const [partition, { owner, replicas }] of map.assignments.entries()) {
      const { zone } = memberOf(map, owner)!;
      const elsewhere = map.members.filter((member) => member.id !== owner && !sameZone(member.zone, zone));
      const expected = Math.min(this.#cluster.replicaCount, map.members.length - 1);
      const outside = replicas.filter((id) => elsewhere.some((member) => member.id === id)).length;
      const outsideMin = elsewhere.length >= expected ? expected : Math.min(elsewhere.length, 1);
      if (replicas.length !== expected || outside < outsideMin) {
        return `partition ${partition} of ${owner} has replicas ${replicas}, expected ${expected}`;
      }
    }
    const replicaCounts = ids.map(
      (id) => map.assignments.filter((assignment) => assignment.replicas.includes(id)).length,
    );
    if (zones || !haveRoom) return undefined;
    const all = replicaCounts.map((count, i) => count + owned[i]!);
    const isBalanced = areEqual
      ? isInProportion(replicaCounts, limits)
      : isInProportion(all, limits, map.assignments.length);
    return isBalanced
      ? undefined
      : `unbalanced replicas: ${replicaCounts} with ${owned} owned, for memory limits ${limits}`;
  }

  #wrongAbout(map: PartitionMap): string | undefined {
    for (const { id, cache } of this.#cluster.up) {
      if (cache!.ring.map.epoch !== map.epoch) return `${id} has an outdated partition map`;
      const wrong = map.assignments.findIndex(
        (assignment, p) => cache!.ring.serves(p) !== (assignment.owner === id),
      );
      if (wrong >= 0) return `${id} disagrees with the partition map on whether it serves partition ${wrong}`;
    }
    return undefined;
  }

  #violation(kind: string, what: string): void {
    this.#options.violation(kind, what);
  }
}

function nameOf({ epoch, history }: Pick<PartitionMap, "epoch" | "history">): string {
  return `${history?.id}/${epoch}`;
}

function holdersOf({ owner, replicas }: Assignment): string[] {
  return [owner, ...replicas];
}

function sameZone(a: string, b: string): boolean {
  return a !== "" && a === b;
}

/** The live members that held the partition before this change and no longer do. */
function droppedHolders(
  was: Assignment,
  assignment: Assignment,
  before: PartitionMap,
  map: PartitionMap,
): string[] {
  if (was.owner === "") return [];
  return [was.owner, ...was.replicas].filter((id) => {
    const [then, now] = [memberOf(before, id), memberOf(map, id)];
    const lives = then?.dead === "" && now?.dead === "" && then.incarnation === now.incarnation;
    return lives && assignment.owner !== id && !assignment.replicas.includes(id);
  });
}

/**
 * Whether no member could take a partition from another and still have fewer relative to its memory. With
 * equal limits, counts differ by at most one.
 */
function isInProportion(counts: number[], limits: number[], countMax = Number.POSITIVE_INFINITY): boolean {
  const highest = Math.max(...counts.map((count, i) => count / limits[i]!));
  return counts.every((count, i) => count === countMax || (count + 1) / limits[i]! >= highest);
}

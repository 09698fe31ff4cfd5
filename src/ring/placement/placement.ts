/**
 * Chooses each partition's replicas. This is a pure search that starts from the current placement, so that it changes
 * little, and then balances the replica counts through chains of exchanges.
 *
 * A partition gets the configured number of replicas, or as many as there are eligible members. Eligible members aren't
 * leaving and aren't the owner. Replicas are spread over as many zones as possible, and stay in the owner's zone only if
 * there are too few members elsewhere. A member without a zone counts as its own zone. A member that the owner can't
 * reach is used only if there are too few others.
 *
 * If there is only one zone, each machine counts as one. If there is only one machine, each process does.
 *
 * Members in the owner's process come last, whatever their zone or machine. They only fill the places that all others
 * together can't, so a partition survives the end of any one process.
 *
 * Replica counts differ by at most one if there is one zone, and all or none share a machine and a process. Otherwise,
 * no member has two more replicas than another that could take one of them. With one replica per partition, chains of
 * exchanges never conflict, so the result is as even as the zones allow (least sum of squares). A placement that
 * already satisfies this isn't changed. The search is bounded, and the next plan continues an unfinished one.
 *
 * If memory limits differ, the same search balances the ratio of all copies, owned ones included, to memory. A replica
 * is moved if the receiver's ratio after the move is lower than the giver's was before.
 */

import type { Member } from "../partition-map/partition-map.ts";
import { noMember } from "./balance.ts";
import { domainsOf, processesOf } from "./failure-domains.ts";
import { Hosted } from "./hosted.ts";
import type { Room } from "./room.ts";
import { weightsOf } from "./shares.ts";

/** After a receiver is found, how many more partitions are examined for a less loaded one. */
const extraProbesMax = 8;
/** How many of the partitions shared by two members are examined first. If that finds nothing, all are. */
const firstProbesMax = 32;
/** Limit on comparisons per plan, about 50 ms of work. Only a large ring with very unequal zones reaches it. */
const effortMax = 4_000_000;

/** Candidates for a replica, best first. A rank is used only if those before it have too few members. */
const Rank = { elsewhere: 0, sameZone: 1, unreachable: 2, sameProcess: 3 } as const;

/** Members are identified by their index in `members`. The other arrays have one element per partition. */
export interface PlacementInput {
  readonly members: readonly Member[];
  /** The planned owner, never a leaving member. A partition with `noMember` gets no replicas. */
  readonly target: Int32Array;
  /** The members that have the data and so need no transfer: the current owner, or `noMember`, and the replicas. */
  readonly owner: Int32Array;
  readonly replicas: readonly (readonly number[])[];
  /** The replicas planned so far; `noMember` for one that is no longer eligible. */
  readonly wanted: readonly (readonly number[])[];
  /**
   * Whether these two members can't or shouldn't replicate to each other; see `separationOf` in
   * `plan.ts`. If absent, all can.
   */
  readonly areSeparated?: ((i: number, other: number) => boolean) | undefined;
  /** The members' refusals for lack of memory. If absent, every member has room. */
  readonly room?: Room | undefined;
}

/**
 * Returns each partition's planned replicas, reusing the input's array where nothing changes. With `rebalances`,
 * validly placed replicas may also be moved to balance the load.
 */
export function place(
  input: PlacementInput,
  replicaCount: number,
  rebalances = true,
): readonly (readonly number[])[] {
  const placement = new Placement(input, replicaCount);
  placement.placeMissing();
  if (input.room !== undefined) placement.replaceRefusers(input.room);
  // Repeat until a fresh search finds nothing, so that the next plan, which starts from this result, changes nothing.
  while (rebalances && placement.rebalance());
  return placement.wanted;
}

class Placement {
  readonly wanted: (readonly number[])[];
  readonly #input: PlacementInput;
  readonly #count: number;
  readonly #zone: Int32Array;
  readonly #staying: readonly boolean[];
  /** At `target × count + i`: whether `i` may be a replica of a partition whose planned owner is `target`. */
  readonly #mayHold: Uint8Array;
  /** Per target: how many replicas its partitions get, and in how many zones. */
  readonly #size: Int32Array;
  readonly #spread: Int32Array;
  /** Whether two replicas of one partition could be in the same zone. */
  readonly #zonesMatter: boolean;
  readonly #load: Int32Array;
  readonly #weight: Float64Array;
  /** The current search tree: each member would replace `#from` at partition `#at`. `noMember` if it wasn't reached. */
  readonly #from: Int32Array;
  readonly #at: Int32Array;
  #effort = 0;

  constructor(input: PlacementInput, replicaCount: number) {
    const { members } = input;
    const count = members.length;
    this.#input = input;
    this.#count = count;
    this.#staying = members.map((member) => !member.leaving);
    const domains = domainsOf(members);
    const processes = processesOf(members);
    this.#zone = new Set(domains).size > 1 ? domains : (processes ?? domains);
    this.#zonesMatter = replicaCount > 1 && new Set(this.#zone).size < count;
    this.#mayHold = new Uint8Array(count * count);
    this.#size = new Int32Array(count);
    this.#spread = new Int32Array(count);
    this.#load = new Int32Array(count);
    this.#from = new Int32Array(count);
    this.#at = new Int32Array(count);
    this.#findHolders(replicaCount, processes);
    this.wanted = input.wanted.map((wanted, partition) =>
      this.#isValidPlacement(partition, wanted) ? wanted : this.#replicasToKeep(partition, wanted),
    );
    for (const wanted of this.wanted) for (const i of wanted) this.#load[i]!++;
    const weights = weightsOf(members);
    this.#weight = weights ?? new Float64Array(count).fill(1);
    if (weights !== undefined) for (const i of input.target) if (i !== noMember) this.#load[i]!++;
  }

  #ratio(i: number): number {
    return this.#load[i]! / this.#weight[i]!;
  }

  /** The member's load ratio with one more replica. */
  #nextRatio(i: number): number {
    return (this.#load[i]! + 1) / this.#weight[i]!;
  }

  /**
   * Computes which members may hold each owner's replicas. The loops allocate nothing, because they visit every pair of
   * members, which is a million pairs for a thousand members.
   */
  #findHolders(replicaCount: number, processes: Int32Array | undefined): void {
    const { areSeparated } = this.#input;
    const count = this.#count;
    const zone = this.#zone;
    const staying = this.#staying;
    const mayHold = this.#mayHold;
    const rankOf = (target: number, i: number): number => {
      if (processes !== undefined && processes[i] === processes[target]) return Rank.sameProcess;
      if (areSeparated?.(target, i) === true) return Rank.unreachable;
      return zone[i] === zone[target] ? Rank.sameZone : Rank.elsewhere;
    };
    /** Per zone, the target for which it was last counted. */
    const countedFor = new Int32Array(2 * count).fill(noMember);
    for (let target = 0; target < count; target++) {
      let holders = 0;
      let zones = 0;
      for (let rank: number = Rank.elsewhere; rank <= Rank.sameProcess && holders < replicaCount; rank++) {
        // Each member of a process starts with the next one, so that they share the load.
        const first = rank === Rank.sameProcess ? target : 0;
        for (let at = first; at < first + count; at++) {
          const i = at % count;
          if (!staying[i] || i === target || rank !== rankOf(target, i)) continue;
          if (rank >= Rank.unreachable && holders >= replicaCount) break;
          mayHold[target * count + i] = 1;
          holders++;
          if (countedFor[zone[i]!] !== target) zones++;
          countedFor[zone[i]!] = target;
        }
      }
      this.#size[target] = Math.min(holders, replicaCount);
      this.#spread[target] = Math.min(this.#size[target]!, zones);
    }
  }

  /** Assigns each missing replica to the least loaded eligible member. */
  placeMissing(): void {
    const { target } = this.#input;
    for (let partition = 0; partition < this.wanted.length; partition++) {
      const owner = target[partition]!;
      if (owner === noMember || this.wanted[partition]!.length === this.#size[owner]) continue;
      const wanted = [...this.wanted[partition]!];
      while (wanted.length < this.#size[owner]!) {
        const i = this.#leastLoaded(owner, wanted);
        wanted.push(i);
        this.#load[i]!++;
      }
      this.wanted[partition] = wanted;
    }
  }

  /**
   * Replaces members that have refused a partition: by one that has its data, or else by the emptiest that may have
   * room.
   */
  replaceRefusers(room: Room): void {
    const members = [...this.#staying.keys()];
    this.#input.target.forEach((target, partition) => {
      for (const from of this.wanted[partition]!.filter((i) => room.refuses(i, partition))) {
        const [to] = members
          .filter(
            (i) => this.#mayHold[target * this.#count + i] === 1 && this.#mayReplace(partition, from, i),
          )
          .sort(
            (a, b) =>
              Number(room.holds(b, partition)) - Number(room.holds(a, partition)) ||
              this.#nextRatio(a) - this.#nextRatio(b),
          );
        if (to === undefined) continue;
        this.wanted[partition] = this.wanted[partition]!.map((i) => (i === from ? to : i));
        this.#load[from]!--;
        this.#load[to]!++;
      }
    });
  }

  /**
   * Moves replicas from the most loaded members to less loaded ones, one at a time, each along the shortest chain of
   * exchanges (breadth-first, as in min-cost flow). Returns true if any was moved and the effort limit wasn't reached.
   */
  rebalance(): boolean {
    let hosted: Hosted | undefined;
    const stuck = this.#load.map((_, i) => (this.#staying[i] ? 0 : 1));
    let hasMoved = false;
    for (;;) {
      let start = noMember;
      let least = Number.POSITIVE_INFINITY;
      for (let i = 0; i < this.#count; i++) {
        if (!this.#staying[i]) continue;
        least = Math.min(least, this.#nextRatio(i));
        if (stuck[i] === 0 && (start === noMember || this.#ratio(i) > this.#ratio(start))) start = i;
      }
      if (start === noMember || least >= this.#ratio(start)) return hasMoved;
      hosted ??= this.#buildIndex();
      let search = this.#search(start, least, hosted, firstProbesMax);
      if (search.to === noMember) search = this.#search(start, least, hosted, Number.POSITIVE_INFINITY);
      if (this.#effort > effortMax) return false;
      // The members reached can't shed a replica either, since their ratios are no higher than that of `start`.
      if (search.to === noMember) for (const i of search.reached) stuck[i] = 1;
      else if (this.#applyExchanges(start, search.to, hosted)) hasMoved = true;
      else stuck[start] = 1;
    }
  }

  #isValidPlacement(partition: number, wanted: readonly number[]): boolean {
    const target = this.#input.target[partition]!;
    if (target === noMember) return wanted.length === 0;
    if (wanted.length !== this.#size[target]) return false;
    for (let at = 0; at < wanted.length; at++) {
      const i = wanted[at]!;
      if (i === noMember || this.#mayHold[target * this.#count + i] === 0) return false;
      if (wanted.indexOf(i) !== at) return false;
    }
    return !this.#zonesMatter || this.#zonesIn(wanted, noMember) >= this.#spread[target]!;
  }

  /**
   * The current and planned holders that are eligible as replicas, in as many zones as possible, preferring
   * those with the data.
   */
  #replicasToKeep(partition: number, wanted: readonly number[]): number[] {
    const { target, owner, replicas } = this.#input;
    const to = target[partition]!;
    const kept: number[] = [];
    if (to === noMember) return kept;
    for (const newZonesOnly of [true, false]) {
      if (!newZonesOnly && this.#zonesIn(kept, noMember) < this.#spread[to]!) break;
      for (const some of [replicas[partition]!, [owner[partition]!], wanted]) {
        for (const i of some) {
          if (kept.length >= this.#size[to]!) break;
          if (i === noMember || this.#mayHold[to * this.#count + i] === 0 || kept.includes(i)) continue;
          if (!newZonesOnly || this.#isNewZone(i, kept, noMember)) kept.push(i);
        }
      }
    }
    return kept;
  }

  #leastLoaded(target: number, wanted: readonly number[]): number {
    const spreads = this.#zonesMatter && this.#zonesIn(wanted, noMember) < this.#spread[target]!;
    const base = target * this.#count;
    let best = noMember;
    for (let i = 0; i < this.#count; i++) {
      if (best !== noMember && this.#nextRatio(i) >= this.#nextRatio(best)) continue;
      if (this.#mayHold[base + i] === 0 || wanted.includes(i)) continue;
      if (!spreads || this.#isNewZone(i, wanted, noMember)) best = i;
    }
    return best;
  }

  /** Whether the zone of `i` differs from those of all members in `among`, ignoring `except`. */
  #isNewZone(i: number, among: readonly number[], except: number): boolean {
    for (const other of among) if (other !== except && this.#zone[other] === this.#zone[i]) return false;
    return true;
  }

  /** The number of distinct zones among `some`, ignoring `except`. */
  #zonesIn(some: readonly number[], except: number): number {
    let zones = 0;
    for (let at = 0; at < some.length; at++) {
      if (some[at] === except) continue;
      let isNew = 1;
      for (let before = 0; before < at; before++) {
        if (some[before] !== except && this.#zone[some[before]!] === this.#zone[some[at]!]) isNew = 0;
      }
      zones += isNew;
    }
    return zones;
  }

  #buildIndex(): Hosted {
    const hosted = new Hosted(this.#count);
    this.wanted.forEach((wanted, partition) => {
      for (const i of wanted) this.#addToIndex(hosted, i, partition);
    });
    return hosted;
  }

  #addToIndex(hosted: Hosted, i: number, partition: number): void {
    const { target, owner, replicas } = this.#input;
    const hasData = owner[partition] === i || replicas[partition]!.includes(i);
    hosted.add(i, target[partition]!, hasData, partition);
  }

  /** Whether the replicas would span too few zones without `from`. */
  #needsNewZone(target: number, wanted: readonly number[], from: number): boolean {
    return this.#zonesMatter && this.#zonesIn(wanted, from) < this.#spread[target]!;
  }

  /**
   * Finds the nearest member that can take a replica from `start`, directly or through exchanges, and keep a
   * lower ratio than `start` has.
   */
  #search(
    start: number,
    leastRatio: number,
    hosted: Hosted,
    probesMax: number,
  ): { to: number; reached: number[] } {
    this.#from.fill(noMember);
    this.#from[start] = start;
    const reached = [start];
    // `reached` is the breadth-first queue, and grows during the loop.
    for (const from of reached) {
      let to = noMember;
      let left = extraProbesMax;
      for (const list of hosted.of(from)) {
        for (let at = list.first; at < list.partitions.length && at - list.first < probesMax; at++) {
          const partition = list.partitions[at]!;
          const wanted = this.wanted[partition]!;
          if (!wanted.includes(from)) {
            // Skip a partition that the member has given up. Most of those are at the front of the list.
            if (at === list.first) list.first++;
            continue;
          }
          if (to !== noMember && left-- === 0) return { to, reached };
          this.#effort += this.#count;
          if (this.#effort > effortMax) return { to: noMember, reached };
          const { found, others } = this.#expandSearch(partition, wanted, from, start, reached);
          if (found !== noMember && (to === noMember || this.#nextRatio(found) < this.#nextRatio(to)))
            to = found;
          if (to !== noMember && this.#nextRatio(to) === leastRatio) return { to, reached };
          if (!others) break;
        }
      }
      if (to !== noMember) return { to, reached };
    }
    return { to: noMember, reached };
  }

  /**
   * Adds the members that could replace `from` at this partition to `reached`. `found` is the one with the
   * lowest ratio, if that would stay below the ratio of `start`. `others` is true if another partition of the
   * same target might reach more members.
   */
  #expandSearch(
    partition: number,
    wanted: readonly number[],
    from: number,
    start: number,
    reached: number[],
  ) {
    const target = this.#input.target[partition]!;
    const needsNewZone = this.#needsNewZone(target, wanted, from);
    const base = target * this.#count;
    let found = noMember;
    let others = false;
    for (let i = 0; i < this.#count; i++) {
      if (this.#from[i] !== noMember || this.#mayHold[base + i] === 0) continue;
      if (
        wanted.includes(i) ||
        !this.#accepts(i, partition) ||
        (needsNewZone && !this.#isNewZone(i, wanted, from))
      ) {
        others = true;
        continue;
      }
      this.#from[i] = from;
      this.#at[i] = partition;
      reached.push(i);
      if (this.#nextRatio(i) < (found === noMember ? this.#ratio(start) : this.#nextRatio(found))) found = i;
    }
    return { found, others };
  }

  /** Applies the exchanges, from the end of the chain. Undoes them and returns false if they conflict. */
  #applyExchanges(start: number, to: number, hosted: Hosted): boolean {
    const before: { partition: number; wanted: readonly number[]; to: number }[] = [];
    for (let i = to; i !== start;) {
      const from = this.#from[i]!;
      const partition = this.#at[i]!;
      const wanted = this.wanted[partition]!;
      if (!this.#mayReplace(partition, from, i)) {
        for (const step of before.reverse()) this.wanted[step.partition] = step.wanted;
        return false;
      }
      before.push({ partition, wanted, to: i });
      this.wanted[partition] = wanted.map((other) => (other === from ? i : other));
      i = from;
    }
    for (const step of before) this.#addToIndex(hosted, step.to, step.partition);
    this.#load[start]!--;
    this.#load[to]!++;
    return true;
  }

  #mayReplace(partition: number, from: number, to: number): boolean {
    const target = this.#input.target[partition]!;
    const wanted = this.wanted[partition]!;
    if (!wanted.includes(from) || wanted.includes(to) || !this.#accepts(to, partition)) return false;
    return !this.#needsNewZone(target, wanted, from) || this.#isNewZone(to, wanted, from);
  }

  #accepts(i: number, partition: number): boolean {
    return this.#input.room?.accepts(i, partition) !== false;
  }
}

/**
 * How a node leaves the cluster: it either hands all partitions over, or withdraws with its data on disk
 * because it will return. It may be on standby first: see `partition-map/standby.ts`.
 */

import { messageOf, RingcacheError } from "../base/errors.ts";
import { raceTimeout, settledWithin } from "../base/runtime.ts";
import type { About, StandbyPhase } from "../config/release.ts";
import type { Log } from "../telemetry/log.ts";
import type { Coordinator } from "./coordinator/coordinator.ts";
import { DepartureOutage, type DepartureOutageOptions } from "./departure-outage.ts";
import { isSameProcess } from "./membership/incarnation.ts";
import type { HeldPartitions } from "./ownership/held-partitions.ts";
import { hasDisk, type RingDisk } from "./partition-map/disks.ts";
import {
  type Assignment,
  aboutOf,
  holds,
  includes,
  isDrained,
  livingMembers,
  type Member,
  memberOf,
} from "./partition-map/partition-map.ts";
import { acceptsPartitions, isOnStandby } from "./partition-map/standby.ts";
import { unavailableIn } from "./partition-map/unavailable.ts";
import { waitUntil } from "./partition-map/wait.ts";
import type { Succession } from "./succession/succession.ts";

/** How long a stopping node waits for the cluster to record that it will return. */
const announceMs = 3_000;
/** For how long after its signal a node may wait for the other applications. Docker kills a container after 10 s. */
const standbyMsMax = 8_000;
/** How long the last member waits without a sign of a successor. PM2 kills a worker after 1.6 s. */
const successorWaitMs = 1_000;
/** How long it waits for a successor that is starting. */
const successorWaitMsMax = 30_000;

export interface DepartureOptions extends DepartureOutageOptions {
  readonly log: Log;
  readonly coordinator: Coordinator;
  readonly disk: RingDisk | undefined;
  readonly held: HeldPartitions;
  readonly succession: Succession;
  /** See `RingOptions`. */
  readonly isSuccessorStarting: (() => Promise<boolean>) | undefined;
  /** Finishes the calls and runs `onRelease` for the partitions that weren't handed over. Never rejects. */
  release(): Promise<void>;
}

export class Departure {
  /** `left`: the node serves nothing, even if a coordinator still assigns it partitions. */
  state: "open" | "leaving" | "left" | "closed" = "open";
  readonly #options: DepartureOptions;
  readonly #outage: DepartureOutage;
  #draining: Promise<void> | undefined;
  /**
   * Set while this node appears to be the last member. `isConfirmed`: the latest map has been read from the
   * store since then.
   */
  #alone: { isConfirmed: boolean } | undefined;
  #waitsUntilMs = 0;

  constructor(options: DepartureOptions) {
    this.#options = options;
    this.#outage = new DepartureOutage(options);
  }

  /**
   * Whether a fenced node should rejoin. One that is leaving does so only on standby, or to hand over the last copy of
   * a partition.
   */
  get shouldRejoin(): boolean {
    return (
      this.state === "open" || (this.state === "leaving" && (this.isOnStandby || this.#mayHoldLastCopy()))
    );
  }

  get isOnStandby(): boolean {
    return isOnStandby(this.#options.membership.self);
  }

  #mayHoldLastCopy(): boolean {
    const { mapStore, peers, succession } = this.#options;
    const member = this.#member;
    if (
      member === undefined ||
      !isSameProcess(member.incarnation, peers.self.incarnation) ||
      !succession.retainsData
    )
      return false;
    // A map that doesn't show this node's death is outdated, so the other holders in it may be dead too.
    if (member.dead === "")
      return mapStore.map.assignments.some((assignment) => holds(assignment, member.id));
    return unavailableIn(mapStore.map).holders.includes(member);
  }

  /** See `Ring.standBy`. */
  async standBy(handsOver: boolean): Promise<void> {
    if (this.state !== "open") return await this.#draining;
    const { config, coordinator, membership, runtime } = this.#options;
    const { about } = withStandbyPhase(membership.self, "running");
    if (config.role === "client") return void membership.announce({ about });
    this.#waitsUntilMs = runtime.monotonicMs() + standbyMsMax;
    if (handsOver) {
      this.state = "leaving";
      return await this.#handOver("running");
    }
    const announced = membership.announce({ about }).then(() => coordinator.planNow());
    const isKnown = (): boolean => this.#member === undefined || isOnStandby(this.#member);
    await Promise.allSettled([announced, this.#waitFor(isKnown, announceMs, "the partition map")]);
  }

  /** See `Ring.awaitStandbys`. */
  async awaitStandbys(fitsInOneMember: boolean): Promise<void> {
    const { membership, runtime } = this.#options;
    const leftMs = this.#waitsUntilMs - runtime.monotonicMs();
    const mayLeave = (): boolean =>
      !this.isOnStandby || !membership.leaseHolds || !this.#isNeeded(fitsInOneMember);
    if (leftMs <= 0 || mayLeave()) return;
    void membership.announce({ about: withStandbyPhase(membership.self, "waiting").about });
    await this.#waitFor(mayLeave, leftMs, "the other applications").catch(() => undefined);
  }

  /** Whether an application that is still shutting down might lose partitions or entries if this node left now. */
  #isNeeded(fitsInOneMember: boolean): boolean {
    const {
      config,
      membership,
      mapStore: { map },
    } = this.#options;
    const isRunning = (node: Member): boolean =>
      node.id !== config.node && aboutOf(node).standby === "running";
    const members = membership.living().filter(isRunning);
    if (this.state === "leaving") {
      if (this.#others().some(({ leaving }) => !leaving)) return false;
      if (fitsInOneMember && members.some((member) => acceptsPartitions(member, map))) return false;
    }
    const holdsAll = (member: Member): boolean =>
      acceptsPartitions(member, map) && map.assignments.every((assignment) => holds(assignment, member.id));
    return !members.some(holdsAll) && (members.length > 0 || membership.clients().some(isRunning));
  }

  /** See `Ring.drain`. */
  drain(): Promise<void> {
    this.#draining ??= this.#drain();
    return this.#draining;
  }

  /** Drains and leaves the ring. Returns false if this node has already left or closed. */
  async leave(): Promise<boolean> {
    await this.drain();
    const { isSuccessorStarting } = this.#options;
    if (isSuccessorStarting !== undefined && this.#alone?.isConfirmed === true)
      await this.#awaitSuccessor(isSuccessorStarting);
    // A drain that found no other node has handed nothing over. One may have joined since.
    if (this.state === "leaving" && this.#alone?.isConfirmed === true && this.hasOthers())
      await this.#handOver();
    if (this.state === "leaving") await this.#options.release();
    if (this.state !== "leaving") return false;
    const { config, handBack, mapStore, membership } = this.#options;
    this.state = "left";
    if (membership.leaseHolds && handBack.isNeeded) await this.#handBack();
    await this.#resign();
    // Stay up until the map omits this node, so that callers that still route here are told to look up the new owner.
    if (config.role === "member" && this.hasOthers() && !this.#outage.isCutOff) {
      // If the other members have left meanwhile, no coordinator remains to remove this node from the map.
      const isOver = (): boolean =>
        this.#member === undefined ||
        livingMembers(mapStore.map).every((member) => aboutOf(member).standby === "over");
      await this.#waitFor(isOver, config.leaseMs, "the partition map").catch(() => undefined);
    }
    return true;
  }

  async #awaitSuccessor(isStarting: () => Promise<boolean>): Promise<void> {
    const { config, runtime } = this.#options;
    const untilMs = runtime.monotonicMs() + Math.min(successorWaitMsMax, config.drainTimeoutMs);
    const isOver = (): boolean => this.hasOthers() || this.state !== "leaving";
    do await this.#waitFor(isOver, successorWaitMs, "a successor").catch(() => undefined);
    while (!isOver() && runtime.monotonicMs() < untilMs && (await isStarting()));
  }

  /** See `Ring.withdraw`. */
  async withdraw(drained: () => Promise<void>, saved: () => Promise<void>): Promise<void> {
    if (this.state !== "open") return;
    const { coordinator, membership } = this.#options;
    const { incarnation, about } = withStandbyPhase(membership.self, this.#lastPhase);
    await membership.announce({ about: { ...about, returns: true } });
    await settledWithin(this.#options.runtime, this.#renewBoot(), announceMs);
    coordinator.planNow();
    const isKnown = (): boolean => {
      const member = this.#member;
      if (member?.incarnation !== incarnation) return true;
      const { returns, disk } = aboutOf(member);
      return returns === true && disk === aboutOf(membership.self).disk;
    };
    await this.#waitFor(isKnown, announceMs, "the partition map").catch(() => undefined);
    await drained();
    await this.#options.release();
    if (this.#isClosed) return;
    this.state = "left";
    await saved();
    await this.#resign();
  }

  async #renewBoot(): Promise<void> {
    const { membership } = this.#options;
    const disk = await this.#options.disk?.renewBoot();
    if (disk === undefined || this.state !== "open" || !hasDisk(membership.self)) return;
    await membership.announce({ about: { ...aboutOf(membership.self), disk } });
  }

  /** Whether another node might take over partitions. */
  hasOthers(): boolean {
    return this.#others().some((member) => acceptsPartitions(member, this.#options.mapStore.map));
  }

  /** The other live members, from both the member records and the map, because either may be out of date here. */
  #others(): Member[] {
    const { membership, mapStore } = this.#options;
    // An outsider, or a node whose join was refused, can't receive partitions.
    const refusals = membership.reports().flatMap((report) => report.refusals);
    const refused = new Set(refusals.map(({ incarnation }) => incarnation));
    const isOutsider = (node: Member): boolean =>
      aboutOf(node).outsider !== undefined && !includes(mapStore.map, node);
    const records = membership.living().filter((node) => !refused.has(node.incarnation) && !isOutsider(node));
    const known = new Set(records.map(({ id }) => id));
    const isKnown = (member: Member): boolean => known.has(member.id) || membership.isGone(member);
    const named = livingMembers(mapStore.map).filter((member) => !isKnown(member));
    return [...records, ...named].filter(({ id }) => id !== membership.self.id);
  }

  /**
   * Whether this is the last remaining member. Holding the lease doesn't prove that no node has joined since it was
   * renewed, so the latest map is first read from the store. Poll this until it is true or another node appears.
   */
  #isLast(): boolean {
    const { membership } = this.#options;
    // Members on standby don't hand over to each other.
    const hasSuccessor = this.isOnStandby ? this.#others().some(({ leaving }) => !leaving) : this.hasOthers();
    if (!membership.leaseHolds || hasSuccessor) {
      this.#alone = undefined;
      return false;
    }
    if (this.#alone === undefined) {
      const alone = { isConfirmed: false };
      this.#alone = alone;
      const confirmed = (): void => {
        alone.isConfirmed = true;
      };
      // Mark this node as leaving in the map, or future members would wait for it. No coordinator may be left to do so.
      const markLeaving = (member: Member): Member =>
        member.incarnation === this.#options.peers.self.incarnation
          ? { ...withStandbyPhase(member, aboutOf(membership.self).standby), leaving: true }
          : member;
      this.#options.mapStore.confirm(markLeaving).then(confirmed, () => undefined);
    }
    return this.#alone.isConfirmed;
  }

  /** Whether the map shows everything handed over. A node on standby keeps the replicas that are planned for it. */
  #isDrained(): boolean {
    const {
      membership: { self },
      mapStore: { map },
    } = this.#options;
    const member = this.#member!;
    // A map that still shows the node on standby may be followed by one that assigns it partitions.
    if (!this.isOnStandby) return !isOnStandby(member) && isDrained(map, self);
    const isHandedOver = ({ owner, incoming, replicas, wanted }: Assignment): boolean =>
      owner !== self.id && incoming !== self.id && (!replicas.includes(self.id) || wanted.includes(self.id));
    return member.leaving && map.assignments.every(isHandedOver);
  }

  get #isClosed(): boolean {
    return this.state === "closed";
  }

  get #lastPhase(): StandbyPhase | undefined {
    return this.isOnStandby ? "over" : undefined;
  }

  get #member() {
    const { config, mapStore } = this.#options;
    return memberOf(mapStore.map, config.node);
  }

  async #resign(): Promise<void> {
    const { coordinator, membership } = this.#options;
    const resigned = membership.leave().then(() => coordinator.resign());
    // Without the store, each call would only run into its timeout.
    if (!this.#outage.isCutOff) await resigned;
  }

  async #drain(): Promise<void> {
    if (this.state === "left" || this.state === "closed") return;
    this.state = "leaving";
    this.#alone = undefined;
    // A client has nothing to hand over.
    if (this.#options.config.role !== "client") await this.#handOver();
  }

  async #handOver(phase = this.#lastPhase): Promise<void> {
    let isOver = false;
    const hasEnded = (): boolean => isOver;
    try {
      await Promise.race([this.#awaitHandover(phase, hasEnded), this.#outage.watch(hasEnded)]);
    } catch (error) {
      this.#logIncomplete("not every partition could be handed over", error);
    }
    isOver = true;
  }

  async #awaitHandover(phase: StandbyPhase | undefined, hasEnded: () => boolean): Promise<void> {
    const { config, coordinator, peers, membership } = this.#options;
    const { about } = withStandbyPhase(membership.self, phase);
    const announced = membership.announce({ leaving: true, about });
    if (!this.#outage.isCutOff) await announced;
    coordinator.planNow();
    const isFenced = (): boolean =>
      this.#member?.incarnation !== peers.self.incarnation || membership.isGone(membership.self);
    const drained = (): boolean => (isFenced() ? !this.shouldRejoin : this.#isDrained() || this.#isLast());
    const isSuperseded = (): boolean => phase === "running" && !this.isOnStandby;
    await this.#waitFor(
      () => hasEnded() || isSuperseded() || drained(),
      config.drainTimeoutMs,
      "every partition to be handed over",
    );
  }

  #logIncomplete(what: string, error: unknown): void {
    const { held, log, store } = this.#options;
    const advice = store.outage
      ? `A handover needs the coordination store, but ${store.outage}`
      : "Raise --drain-timeout, and check that the other processes respond and that no hook fails";
    log.error(
      { event: "drain-incomplete", partitions: held.active().length, err: error },
      `${what} (${messageOf(error)}). ${advice}.`,
    );
  }

  async #handBack(): Promise<void> {
    const { config, handBack, runtime } = this.#options;
    try {
      await raceTimeout(runtime, handBack.run(), config.drainTimeoutMs, () => {
        throw new RingcacheError("DEADLINE_EXCEEDED", `timed out after ${config.drainTimeoutMs} ms`);
      });
    } catch (error) {
      this.#logIncomplete("the partitions could not be handed back to their disks", error);
    }
  }

  #waitFor(holds: () => boolean, timeoutMs: number, what: string): Promise<void> {
    const { runtime, mapStore } = this.#options;
    return waitUntil(holds, what, timeoutMs, runtime, mapStore);
  }
}

function withStandbyPhase(
  member: Member,
  standby: StandbyPhase | undefined,
): Member & { readonly about: About } {
  return { ...member, about: { ...aboutOf(member), ...(standby && { standby }) } };
}

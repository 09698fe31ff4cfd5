/**
 * Restores the partition map to a coordination store that has lost its data. Any member may write back its last known
 * map, but only if no live member knows a newer one, under which another owner could be serving a partition.
 *
 * Each member therefore asks the others directly, and also publishes its epoch in its member record. The answer of a
 * member that has noticed the loss is final, because it can receive no more maps from the old store. A member that
 * neither answers nor is known to be dead is awaited for a full lease. One that runs on another store is awaited until
 * it moves to this one ({@link StrayMembers}). If a newer map was rolled back anyway, {@link MapStore} reports that on
 * the nodes that knew it, which fence themselves.
 */

import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Bucket } from "../../coordination/coordination.ts";
import { formatAddress } from "../../net/addresses.ts";
import type { IncomingRequest, PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import { clockDriftMax } from "../membership/clocks.ts";
import type { LastMap } from "../membership/member-record.ts";
import type { Membership } from "../membership/membership.ts";
import { hasDisk, retainedDataOf } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { encodeMap } from "../partition-map/map-wire.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { type Settings, SettingsFollower } from "../partition-map/settings.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { MapAnswer, showsLease } from "./last-map-wire.ts";
import { StrayMembers } from "./stray-members.ts";

const askTimeoutMsMax = 1_000;
const retryMs = 50;
const logEveryMs = 10_000;
/** After `ringcache recover --cluster`, a restarted minority waits this many leases for the other disks. */
const requestedWaitLeases = 10;

export interface MapRestorerOptions {
  readonly bucket: Bucket;
  readonly settings: Settings;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly clusterName: string;
  readonly leaseMs: number;
  readonly peers: Pick<Peers, "handle" | "identify" | "requestPromise" | "setSecret">;
  readonly mapStore: MapStore;
  readonly membership: Pick<
    Membership,
    "self" | "leaseHolds" | "reports" | "view" | "isGone" | "renew" | "isolate"
  >;
  /** Whether this node is currently disconnected from the store. */
  isCutOff(): boolean;
  /** Whether the peer's process is known to be dead. */
  isDead(peer: PeerIdentity): boolean;
  /** Whether this node knows the peer from its own store. */
  isKnown(peer: PeerIdentity): boolean;
  /** False while this node may not belong to the cluster whose map it has read. */
  mayRestore(): boolean;
}

export class MapRestorer {
  readonly #options: MapRestorerOptions;
  /** Incarnations that are confirmed not to know a newer map. */
  readonly #confirmed = new Set<string>();
  /** Incarnations whose latest answer was that they know of no loss and hold their lease. */
  readonly #leased = new Set<string>();
  readonly #strays: StrayMembers;
  /** The reason why the map isn't written back. Set only after the restoration has waited for one lease period. */
  #waitsFor = "";
  readonly #settings: SettingsFollower;
  #generation = "";
  #sinceMs = 0;
  /**
   * Whether this node's lease was valid when it noticed the loss. If so, it was a member and can have missed
   * only the very latest maps.
   */
  #wasLeasedAtLoss = false;
  #logThrottle = new LogThrottle(logEveryMs);
  #running = false;
  #stopped = false;

  constructor(options: MapRestorerOptions) {
    this.#options = options;
    this.#strays = new StrayMembers({
      ...options,
      holdsLease: ({ incarnation }) => this.#leased.has(incarnation),
    });
    const { log, peers, mapStore, membership } = options;
    peers.handle(PeerKind.lastMap, (request) => this.#answer(request));
    mapStore.onLoss({
      lost: (why) => this.#begin(why),
      rolledBack: () => {
        const message = "the restored partition map conflicts with this node's state: rejoining";
        log.error({ event: "table-undone" }, message);
        void membership.isolate();
      },
    });
    this.#settings = new SettingsFollower({
      ...options,
      changed: (found) => {
        const message =
          "this node started while the coordination store was empty: adopting the cluster's secret";
        log.error({ event: "secret-replaced" }, message);
        peers.setSecret(found.secret);
      },
      // A node that has a map restores the settings with it.
      missing: () => void this.#retry(async () => mapStore.map.epoch > 0 || this.#settings.offer()),
      corrupted: () => void this.#retry(() => this.#restoreSettings()),
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#settings.stop();
  }

  /** The reason why the restoration is blocked, with advice for the operator; empty if it isn't blocked. */
  get waitsFor(): string {
    return this.#options.mapStore.isRestoring ? this.#waitsFor : "";
  }

  /**
   * The map's epoch for this node's record. It is always published, so that a node starting on an empty store
   * knows that a map existed.
   */
  lastMap(): LastMap | undefined {
    const { generation, map } = this.#options.mapStore;
    const { epoch, history } = map;
    return epoch > 0
      ? { generation, epoch, ...(history !== undefined && { history: history.id }) }
      : undefined;
  }

  #begin(why: string | undefined): void {
    const { log, membership, runtime, mapStore } = this.#options;
    this.#wasLeasedAtLoss = membership.leaseHolds && (this.#wasLeasedAtLoss || !this.#running);
    this.#generation = mapStore.generation;
    this.#sinceMs = runtime.monotonicMs();
    this.#confirmed.clear();
    this.#leased.clear();
    this.#strays.reset();
    this.#waitsFor = "";
    const { epoch } = mapStore.map;
    if (why !== undefined)
      log.error({ event: "table-lost", epoch }, `${why}; continuing with partition map ${epoch}`);
    else
      log.info(
        { event: "table-recalled", epoch },
        `the coordination store has no partition map: this node's disk has map ${epoch}`,
      );
    // Publish this node's last known epoch immediately.
    void membership.renew();
    if (this.#running) return;
    this.#running = true;
    void this.#run().finally(() => {
      this.#running = false;
    });
  }

  async #run(): Promise<void> {
    const { runtime, mapStore } = this.#options;
    while (mapStore.isRestoring && !this.#stopped) {
      await mapStore.checkRestored();
      if (!mapStore.isRestoring) return;
      // NATS can rename a generation without a loss.
      this.#generation = mapStore.generation || this.#generation;
      const isReady = await this.#restoreSettings();
      await this.#askOthers();
      void this.#strays.check(this.#unconfirmed());
      if (isReady && this.#mayWriteBack()) await mapStore.writeBack();
      if (mapStore.isRestoring) await sleep(runtime, retryMs * (1 + runtime.random()));
    }
  }

  async #restoreSettings(): Promise<boolean> {
    return this.#options.mayRestore() && (await this.#settings.restore());
  }

  async #retry(attempt: () => Promise<boolean>): Promise<void> {
    const { runtime } = this.#options;
    while (!this.#stopped && !(await attempt())) {
      await sleep(runtime, retryMs * (1 + runtime.random()));
    }
  }

  /** The other members that are alive in the known map. */
  #others(): Member[] {
    const { membership, mapStore } = this.#options;
    return mapStore.map.members.filter(({ id, dead }) => dead === "" && id !== membership.self.id);
  }

  #unconfirmed(): Member[] {
    return this.#others().filter((member) => !this.#confirmed.has(member.incarnation));
  }

  async #askOthers(): Promise<void> {
    const { membership } = this.#options;
    const generation = this.#generation;
    for (const { incarnation, lastMap } of membership.reports())
      if (lastMap?.generation === generation && this.#isNotNewer(lastMap)) this.#confirmed.add(incarnation);
    for (const member of this.#others())
      if (this.#hasRejoined(member)) this.#confirmed.add(member.incarnation);
    const asked = this.#unconfirmed();
    const answers = await Promise.all(
      asked.map(async (member) => this.#hasEnded(member) || (await this.#ask(member))),
    );
    if (generation !== this.#generation) return;
    for (const [index, { incarnation }] of asked.entries())
      if (answers[index]) this.#confirmed.add(incarnation);
  }

  /**
   * Whether the member's process has ended, so that it can't know a newer map. During an operator's recovery
   * all processes have ended, and their disks are awaited instead.
   */
  #hasEnded(member: Member): boolean {
    const { isDead, membership, mapStore } = this.#options;
    if ((mapStore.isRecoveryRequested && hasDisk(member)) || this.#strays.includes(member)) return false;
    return isDead(member) || membership.isGone(member);
  }

  /** Whether the member has rejoined with its data, and reports no newer map. */
  #hasRejoined(member: Member): boolean {
    return this.#options.membership.reports().some(({ id, disk, lastMap }) => {
      const isNotNewer = lastMap?.generation === this.#generation && this.#isNotNewer(lastMap);
      return id === member.id && isNotNewer && retainedDataOf(member, disk) !== undefined;
    });
  }

  #isNotNewer({ epoch }: LastMap): boolean {
    return epoch <= this.#options.mapStore.map.epoch;
  }

  #isForeign({ history }: LastMap): boolean {
    const own = this.#options.mapStore.map.history?.id;
    return own !== undefined && history !== undefined && own !== history;
  }

  /** Returns true if the member can never know a newer map from before the loss than this node now does. */
  async #ask(member: PeerAddress): Promise<boolean> {
    const { leaseMs, peers, mapStore } = this.#options;
    const question: LastMap = { generation: this.#generation, epoch: mapStore.map.epoch };
    const frame = Buffer.from(JSON.stringify(question));
    try {
      const timeoutMs = Math.min(leaseMs / 4, askTimeoutMsMax);
      const answer = await peers.requestPromise(member, PeerKind.lastMap, frame, timeoutMs);
      if (answer.length === 0 || question.generation !== this.#generation) return false;
      if (showsLease(answer)) this.#leased.add(member.incarnation);
      else this.#leased.delete(member.incarnation);
      if (answer[0] === MapAnswer.newer) mapStore.learn(answer.subarray(1));
      return answer[0] === MapAnswer.newer || answer[0] === MapAnswer.notNewer;
    } catch {
      // Being unreachable proves nothing. Deaths are detected elsewhere.
      return false;
    }
  }

  #answer(request: IncomingRequest): void {
    const { isCutOff, isKnown, membership, mapStore } = this.#options;
    const { generation, epoch } = JSON.parse(request.payload.toString("utf8")) as LastMap;
    // A disconnected node's answer is final too: it receives no maps, and discards late deliveries from the old store.
    const isFinal = (mapStore.isRestoring && mapStore.generation === generation) || isCutOff();
    const isNewer = mapStore.map.epoch > epoch;
    if (!isFinal || (isNewer && !isKnown(request.from)))
      request.reply(Buffer.of(MapAnswer.unknown, Number(membership.leaseHolds)));
    else if (!isNewer) request.reply(Buffer.of(MapAnswer.notNewer));
    else request.reply(Buffer.concat([Buffer.of(MapAnswer.newer), encodeMap(mapStore.map)]));
  }

  #mayWriteBack(): boolean {
    const { leaseMs, membership, runtime, mapStore } = this.#options;
    const nowMs = runtime.monotonicMs();
    const waitMs = leaseMs * (1 + clockDriftMax);
    // Leave the restoration to a live member with a newer map. The epochs of nodes that founded their own
    // cluster aren't comparable.
    const ahead = membership.reports().find(({ lastMap, seenAtMs }) => {
      const isFresh = lastMap?.generation === this.#generation && nowMs - seenAtMs < waitMs;
      return isFresh && !this.#isForeign(lastMap) && lastMap.epoch > mapStore.map.epoch;
    });
    if (ahead !== undefined) {
      if (nowMs - this.#sinceMs >= waitMs)
        this.#waitsFor = `${ahead.id} has a newer map and has yet to restore it: see its log`;
      return false;
    }
    const missing = this.#unconfirmed();
    if (missing.length === 0) return true;
    if (nowMs - this.#sinceMs < waitMs || !this.#strays.isKnown) return false;
    const strays = missing.filter((member) => this.#strays.includes(member));
    if (strays.length > 0) {
      this.#logBlocked(strays, this.#describeStrays(strays));
      return false;
    }
    if (this.#wasLeasedAtLoss || this.#hasQuorum(this.#others().length + 1, missing)) return true;
    if (mapStore.isRecoveryRequested && nowMs - this.#sinceMs >= requestedWaitLeases * leaseMs) return true;
    const remedy = mapStore.isRecoveryRequested ? "" : `. Start those nodes. ${this.#lastResort}`;
    this.#logBlocked(
      missing,
      `most members are unresponsive, and ${namesOf(missing)} may have a newer one${remedy}`,
    );
    return false;
  }

  /**
   * The quorum for a node whose lease had lapsed, so that the cluster may have continued without it: a
   * majority of the members, or half including the oldest.
   */
  #hasQuorum(members: number, missing: readonly Member[]): boolean {
    const present = members - missing.length;
    if (present !== missing.length) return present > missing.length;
    const oldest = this.#options.mapStore.map.members.find(({ dead }) => dead === "");
    return !missing.some(({ id }) => id === oldest?.id);
  }

  #describeStrays(strays: readonly Member[]): string {
    const answering = strays.filter((member) => this.#strays.isAnswering(member));
    if (answering.length === 0)
      return `${namesOf(strays)} ran on another store, and may have newer data. Start those nodes on this store. ${this.#lastResort}`;
    const addresses = answering.map(formatAddress).join(", ");
    return `${namesOf(answering)} still answers at ${addresses} without using this store. Give all nodes the same store: stop those nodes and start them on this one, or start this node on theirs`;
  }

  get #lastResort(): string {
    const { clusterName, mapStore } = this.#options;
    const command = `ringcache recover --cluster ${mapStore.map.history?.id} --platform ${clusterName}`;
    return `If they are lost, stop all nodes, run \`${command}\` with the store's address, and start them again`;
  }

  #logBlocked(awaited: readonly Member[], why: string): void {
    const { log, runtime } = this.#options;
    const text = `the coordination store has no partition map, and this node can't restore its own: ${why}`;
    // A new reason is logged at once.
    if (text !== this.#waitsFor) this.#logThrottle = new LogThrottle(logEveryMs);
    if (this.#logThrottle.admit(runtime.monotonicMs()) === 0) return;
    this.#waitsFor = text;
    log.error({ event: "restore-waits", missing: namesOf(awaited) }, text);
  }
}

function namesOf(members: readonly Member[]): string {
  return members.map(({ id }) => id).join(", ");
}

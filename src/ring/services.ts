import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import { clusterFlags } from "../coordination/cluster-flags.ts";
import type { Bucket, Coordination } from "../coordination/coordination.ts";
import type { PeerIdentity } from "../peers/messages.ts";
import type { Peers } from "../peers/peers.ts";
import type { Log } from "../telemetry/log.ts";
import { MemberAdmission } from "./coordinator/admission.ts";
import { Connectivity } from "./coordinator/connectivity.ts";
import { isCertified } from "./decisions/compatibility.ts";
import { CrashDetector, presenceNameOf } from "./health/crash-detector.ts";
import { Fencing } from "./health/fencing.ts";
import { Isolation } from "./health/isolation.ts";
import { Pacer } from "./health/pacer.ts";
import { PeerHeartbeats, pingIntervalMs } from "./health/peer-heartbeats.ts";
import { Relay } from "./health/relay.ts";
import { StoreHealth } from "./health/store-health.ts";
import { TakeoverDelay } from "./health/takeover-delay.ts";
import type { Clocks } from "./membership/clocks.ts";
import { KnownPeers } from "./membership/known-peers.ts";
import { memberOfRecord } from "./membership/member-record.ts";
import { Membership } from "./membership/membership.ts";
import { ReplicaCapacityCheck } from "./membership/replica-capacity.ts";
import { SettingsComparison, sharedSettings } from "./membership/shared-settings.ts";
import { pollSourcesOf } from "./membership/shared-watch.ts";
import type { DiskReport, RingDisk } from "./partition-map/disks.ts";
import { isPredecessor } from "./partition-map/disks.ts";
import type { MapStore } from "./partition-map/map-store.ts";
import { describeNewerMap } from "./partition-map/newer-map.ts";
import {
  type Member,
  memberOf,
  newlyDead,
  type PartitionMap,
  partners,
} from "./partition-map/partition-map.ts";
import type { Settings } from "./partition-map/settings.ts";
import { ClientRecovery } from "./recovery/client-recovery.ts";
import { MapExchange } from "./recovery/map-exchange.ts";
import { MapRestorer } from "./recovery/map-restorer.ts";
import { StoreCopyCheck } from "./recovery/store-copy.ts";
import type { Startup } from "./startup.ts";
import { Succession, type SuccessionOptions } from "./succession/succession.ts";

/** How long another node with this node's id has to answer a probe. */
const probeTimeoutMs = 1_000;

export interface RingServicesOptions
  extends Pick<SuccessionOptions, "joinHistory" | "coordinates" | "isEmpty" | "drain" | "missed"> {
  readonly config: NodeConfig;
  readonly members: Bucket;
  readonly bucket: Bucket;
  readonly settings: Settings;
  readonly coordination: Pick<
    Coordination,
    | "name"
    | "location"
    | "status"
    | "watchFailure"
    | "warnings"
    | "answerAs"
    | "seek"
    | "route"
    | "endpoint"
    | "mayLackPresence"
    | "applicationSchema"
  >;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Peers;
  readonly mapStore: MapStore;
  readonly self: Member;
  /** See {@link RingOptions.disk}. */
  readonly disk?: RingDisk;
  /** The data that this node offers in its member record until the map includes this incarnation. */
  offer(): DiskReport | undefined;
  /** The coordinator's id, or empty if unknown. */
  coordinator(): string;
  /** See {@link RingOptions.selfWatchingMax}. */
  readonly selfWatchingMax?: number;
  /**
   * The members whose peer leases together let this node serve the partition without its store lease; empty
   * if peer leases aren't enough.
   */
  grantors(partition: number): readonly PeerIdentity[];
  membersChanged(): void;
  clientsChanged(): void;
  /** Called when a peer's crash is proven, or the set of reachable peers has changed. */
  peersChanged(): void;
  /** A peer's crash is proven. Called repeatedly while action may still be needed. */
  processIsDead(peer: PeerIdentity): void;
  /** Called when requests that were waiting for a lease may be servable again. */
  regained(): void;
  fenced(): void;
  beat(): void;
}

export class RingServices {
  readonly fencing: Fencing;
  readonly membership: Membership;
  readonly admission: MemberAdmission;
  readonly succession: Succession;
  readonly store: StoreHealth;
  readonly replicaCapacity: ReplicaCapacityCheck;
  readonly settings: SettingsComparison;
  readonly #options: RingServicesOptions;
  readonly relay: Relay;
  /**
   * Rate-limits extra renewals between heartbeats. Under load, reachability may change constantly, and
   * publishing it must not add to that load.
   */
  readonly #renewals: Pacer;
  readonly #heartbeats: PeerHeartbeats;
  readonly isolation: Isolation;
  readonly #restorer: MapRestorer | ClientRecovery;
  readonly #exchange: MapExchange;
  readonly storeCopy: StoreCopyCheck;
  readonly crashDetector: CrashDetector;
  readonly takeoverDelay: TakeoverDelay;
  /** This node's latest incarnation that appeared in a map. Once admitted, an incarnation stops offering its data. */
  #admittedIncarnation = "";

  constructor(options: RingServicesOptions) {
    this.#options = options;
    const { config, members, runtime, log, peers, self, mapStore } = options;
    const { heartbeatMs, leaseMs } = config;
    const isClient = config.role === "client";
    this.#renewals = new Pacer(runtime, heartbeatMs / 2, () => void this.membership.renew());
    this.store = new StoreHealth(options.coordination, log);
    this.replicaCapacity = new ReplicaCapacityCheck(config.role === "client" ? 0 : config.backups, log);
    const shared = sharedSettings(config, options.coordination.applicationSchema);
    this.settings = new SettingsComparison(log, isClient ? { id: self.id, settings: shared } : undefined);
    this.membership = new Membership({
      bucket: members,
      peers,
      pollSources: () => this.#pollSources(),
      runtime,
      log,
      heartbeatMs,
      leaseMs,
      self,
      isClient,
      reach: () => {
        const refusals = this.admission.refusals();
        const reach = this.membership.view.reach.encode(this.#heartbeats.reach());
        return refusals.length === 0 ? reach : { ...reach, refusals };
      },
      disk: () =>
        this.#admittedIncarnation === this.membership.self.incarnation ? undefined : options.offer(),
      // An outsider reports no map. It may not restore one, but the members would wait for it if its map were newer.
      lastMap: () => (this.isOutsider ? undefined : this.#restorer.lastMap()),
      isStillMember: async () => {
        // Clients aren't in the map, so a client can't tell whether it was declared dead. It rejoins.
        if (isClient) return false;
        await mapStore.confirm();
        const member = memberOf(mapStore.map, self.id);
        return member?.incarnation === this.membership.self.incarnation && member.dead === "";
      },
      isAlive: async (peer) => {
        const name = presenceNameOf(config.platform, peer);
        const answers = [peers.probe(peer, probeTimeoutMs), options.coordination.seek(name, probeTimeoutMs)];
        return (await Promise.all(answers)).some((answer) => answer === "alive" || answer === "present");
      },
      hasExited: (peer) => this.crashDetector.hasExited(peer),
      isPredecessor: (record) => isPredecessor(memberOfRecord(record), options.disk),
      ...(!isClient && { settings: shared }),
      changed: () => {
        this.settings.compare(this.membership.reports());
        this.replicaCapacity.update(this.membership.living());
        this.succession.candidacy.reviewRefusals();
        options.membersChanged();
      },
      clientsChanged: () => {
        this.#updateCrashDetector();
        options.clientsChanged();
      },
      stored: this.store.writer("heartbeat"),
      leaseRegained: options.regained,
      fenced: () => this.fencing.fence(),
      isOutsider: () => this.isOutsider,
      beat: () => {
        void this.succession.beat();
        void this.storeCopy.recheck();
        options.beat();
      },
    });
    const knownPeers = new KnownPeers({ ...options, membership: this.membership });
    peers.setAccess(knownPeers);
    this.storeCopy = new StoreCopyCheck({ ...options, membership: this.membership });
    peers.setDirectory({
      find: (id) => this.membership.view.get(id)?.record ?? memberOf(mapStore.map, id),
      isCertified: () => isCertified(mapStore.map, self.id),
    });
    this.#heartbeats = new PeerHeartbeats({
      runtime,
      log,
      peers,
      leaseMs,
      heartbeatMs,
      mayGrant: ({ id, incarnation }) => {
        const member = memberOf(options.mapStore.map, id);
        return member?.incarnation === incarnation && member.dead === "";
      },
      changed: () => {
        // The sooner the others know, the sooner an isolated node gives up its partitions.
        this.#renewals.request();
        options.peersChanged();
      },
      afterRound: (ranMs) => this.#checkHealth(ranMs),
    });
    this.takeoverDelay = new TakeoverDelay({
      runtime,
      mapStore,
      heartbeats: this.#heartbeats,
      membership: this.membership,
      mayHaveGranted: options.disk !== undefined,
      isDead: (incarnation) => this.crashDetector.isDead({ incarnation }),
    });
    this.relay = new Relay({
      peers,
      self: () => this.membership.self,
      map: () => options.mapStore.map,
      client: (id) => {
        const record = this.membership.view.get(id)?.record;
        return record?.role === undefined || record.dead === true ? undefined : memberOfRecord(record);
      },
      heartbeats: this.#heartbeats,
      reports: () => this.membership.reports(),
    });
    this.isolation = new Isolation({
      runtime,
      log,
      heartbeatMs,
      leaseMs,
      heartbeats: this.#heartbeats,
      membership: this.membership,
      maps: options.mapStore,
      isolated: () => void this.membership.isolate(),
    });
    this.#restorer = isClient
      ? new ClientRecovery({ ...options, heartbeats: this.#heartbeats })
      : new MapRestorer({
          ...options,
          clusterName: config.platform,
          leaseMs,
          membership: this.membership,
          isCutOff: () => options.coordination.status === "disconnected",
          isDead: (peer) => this.crashDetector.isDead(peer),
          isKnown: (peer) => knownPeers.knows(peer),
          mayRestore: () => this.storeCopy.hasPassed && !this.isOutsider,
        });
    this.#exchange = new MapExchange({
      log,
      peers,
      mapStore,
      selfId: self.id,
      intervalMs: pingIntervalMs(heartbeatMs, leaseMs),
      isCutOff: () => options.coordination.status === "disconnected" || !this.membership.leaseHolds,
    });
    const flags = clusterFlags(config.platform, options.coordination);
    const connectivity = new Connectivity({ peers, clusterFlags: flags, self: () => this.membership.self });
    this.admission = new MemberAdmission({
      runtime,
      log,
      connectivity,
      self: () => this.membership.self,
      changed: () => {
        this.#renewals.request();
        options.membersChanged();
      },
    });
    this.crashDetector = new CrashDetector({
      runtime,
      log,
      peers,
      address: self,
      clusterName: config.platform,
      coordination: options.coordination,
      isAwaited: (incarnation) => this.takeoverDelay.awaits(incarnation),
      dead: (peer) => {
        options.peersChanged();
        options.processIsDead(peer);
      },
    });
    const { membership, isolation } = this;
    this.succession = new Succession({
      ...options,
      membership,
      isolation,
      connectivity,
      clusterFlags: flags,
      crashDetector: this.crashDetector,
    });
    this.fencing = new Fencing({ ...options, membership, isolation, heartbeats: this.#heartbeats });
  }

  /** Whether this node must neither coordinate nor declare deaths; see `decisions/eligibility.ts`. */
  get isOutsider(): boolean {
    return this.succession.candidacy.isOutsider;
  }

  get clocks(): Clocks {
    return this.#heartbeats.clocks;
  }

  /** Why the cluster has no current partition map, and what an operator can do; empty if nothing is awaited. */
  get restoreWaitsFor(): string {
    const { config, mapStore } = this.#options;
    if (this.#restorer instanceof MapRestorer && this.#restorer.waitsFor !== "")
      return this.#restorer.waitsFor;
    const { newerMap } = mapStore;
    return newerMap === undefined || this.#admittedIncarnation !== ""
      ? ""
      : describeNewerMap(newerMap, config.platform);
  }

  /** Writes this node's record. Throws NODE_ID_IN_USE, COORDINATION_REFUSED and the errors of `startup`. */
  async register(startup: Startup): Promise<void> {
    try {
      await startup.within(`the id ${this.membership.self.id} to be free`, this.membership.start());
    } catch (error) {
      if (!(error instanceof RingcacheError && error.code === "NODE_ID_IN_USE")) throw error;
      // The ID may be taken because this store is a copy and its holder runs on the original. If so, report that
      // instead.
      await startup.within("the members", this.storeCopy.run(false));
      if (this.#options.joinHistory !== undefined)
        await startup.within("the members", this.succession.candidacy.assess());
      throw error;
    }
    void this.succession.candidacy.watch();
    await startup.within("the members", this.storeCopy.run(true));
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const { id, incarnation } = this.membership.self;
    if (memberOf(map, id)?.incarnation === incarnation) this.#admittedIncarnation = incarnation;
    this.succession.mapChanged(map, previous);
    this.membership.view.reach.follow(map);
    // Fail the calls to dead members. If one hangs, they would wait out their deadlines despite the new owners.
    for (const member of newlyDead(map, previous)) this.#options.peers.giveUp(member);
    this.#heartbeats.setMembers(this.membership.self, map.members, partners(map, id));
    this.#updateCrashDetector();
    this.crashDetector.pruneProofs(map.members);
  }

  /** The members to poll for member records. Empty until this node is admitted, so it watches the store itself. */
  #pollSources(): readonly Member[] {
    const { config, coordinator, selfWatchingMax, mapStore } = this.#options;
    const { id, incarnation } = this.membership.self;
    const isAdmitted = config.role === "client" || memberOf(mapStore.map, id)?.incarnation === incarnation;
    return isAdmitted ? pollSourcesOf(mapStore.map, coordinator(), selfWatchingMax) : [];
  }

  /** Points the crash detector at the other members and the clients. Clients don't detect crashes. */
  #updateCrashDetector(): void {
    const { config, mapStore } = this.#options;
    if (config.role === "client") return;
    const members = mapStore.map.members.filter(({ dead }) => dead !== "gone");
    const others = [...members, ...this.membership.clients()];
    this.crashDetector.setMembers(others.filter(({ id }) => id !== this.membership.self.id));
  }

  /** One sentence for each member or joining node whose address is unreachable from here. */
  addressProblems(): string[] {
    return [...this.crashDetector.suspicions(), ...this.admission.refusals().map(({ why }) => why)];
  }

  stop(): void {
    this.storeCopy.stop();
    this.succession.stop();
    this.#restorer.stop();
    this.crashDetector.stop();
    this.fencing.stop();
    this.#heartbeats.stop();
    this.#renewals.stop();
    this.membership.stop();
  }

  /**
   * Periodic check of state that changes without an event: peer leases arrive while the store lease is
   * expired, and peers stay unreachable. Returns true if nothing needs frequent checks.
   */
  #checkHealth(ranMs: number): boolean {
    const { peersChanged, regained, beat, coordination } = this.#options;
    const isHealthy = this.isolation.check(ranMs) && coordination.status === "connected";
    if (this.storeCopy.hasPassed) this.#exchange.poll();
    if (!this.membership.leaseHolds) regained();
    if (this.#heartbeats.unreachable().length === 0) return isHealthy;
    peersChanged();
    // Operations are blocked until the unreachable member's lease expires, so don't wait a whole heartbeat to
    // notice that.
    beat();
    return false;
  }
}

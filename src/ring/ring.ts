/**
 * The ring divides a key space into partitions and keeps each one owned by one member as members join, leave
 * and fail. It is usable without the cache.
 */

import { counted } from "../base/counted.ts";
import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime, settledWithin } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { About, NodeKind } from "../config/release.ts";
import type { Coordination } from "../coordination/coordination.ts";
import type { Peers } from "../peers/peers.ts";
import { type BindOptions, bindToProcess } from "../process/process-binding.ts";
import { warnUnlessLogged } from "../telemetry/default-log.ts";
import { ProcessBinding } from "./binding.ts";
import type { Coordinator } from "./coordinator/coordinator.ts";
import { changeMethod, planMethod, serveCoordinator } from "./coordinator/coordinator-calls.ts";
import { kindMismatchOf, requireCompatible } from "./decisions/compatibility.ts";
import { mayStartWithoutCache } from "./decisions/readiness.ts";
import { Departure } from "./departure.ts";
import { BlockedLoop } from "./health/blocked-loop.ts";
import type { Relay } from "./health/relay.ts";
import { LastRelease } from "./last-release.ts";
import {
  fenceOlderNodes,
  hasOutdatedLevel,
  type LevelGateOptions,
  olderNodesStep,
  raiseOutdatedLevel,
} from "./level-gate.ts";
import { nextIncarnation } from "./membership/incarnation.ts";
import type { Membership } from "./membership/membership.ts";
import { requireSameKind } from "./membership/node-kind.ts";
import { noEvictOf } from "./membership/shared-settings.ts";
import type { StrandedNode } from "./membership/stranded.ts";
import { Mesh } from "./mesh/mesh.ts";
import { CallDrain } from "./ownership/call-drain.ts";
import { HandoverPacing } from "./ownership/handover-pacing.ts";
import { HeldPartitions } from "./ownership/held-partitions.ts";
import type { Hook, OwnReason, ReleaseReason } from "./ownership/hook-types.ts";
import { Hooks } from "./ownership/hooks.ts";
import { LateSaves } from "./ownership/late-saves.ts";
import { LoadTrials } from "./ownership/load-trials.ts";
import { Ownership } from "./ownership/ownership.ts";
import type { PartitionHost } from "./ownership/partition-host.ts";
import { keyBytesOf, type RingKey } from "./partition-map/keys.ts";
import type { MapStore } from "./partition-map/map-store.ts";
import {
  aboutOf,
  featureLevelOf,
  includes,
  isStable,
  isTooOld,
  livingMembers,
  type Member,
  memberOf,
  type Overrides,
  type PartitionMap,
} from "./partition-map/partition-map.ts";
import { releasedMapOf, type Table } from "./partition-map/released-map.ts";
import { partitionOf, slotOf } from "./partition-map/slots.ts";
import { waitUntil } from "./partition-map/wait.ts";
import { HandBack } from "./recovery/hand-back.ts";
import { LocalData } from "./recovery/local-data.ts";
import { openResources, type RingResources } from "./resources.ts";
import { RingEmitter } from "./ring-emitter.ts";
import type { RingOptions, RingStats } from "./ring-options.ts";
import { type RingDiagnostics, ringDiagnostics, ringStats } from "./ring-stats.ts";
import { type Timeout, timeoutMsOf } from "./rpc/call-options.ts";
import { type BroadcastResult, Calls } from "./rpc/calls.ts";
import type { Admission } from "./rpc/dispatcher.ts";
import type { Handler, KeyContext } from "./rpc/handlers.ts";
import { RingServices } from "./services.ts";
import { passStartGate } from "./start-gate.ts";
import { Startup } from "./startup.ts";

/** How long a start that failed may take to remove what it has written into the store. */
const abandonMs = 2_000;
/** The default timeout of the public waits. */
const waitMs = 30_000;
/** Returns the receiver's warnings. */
export const warningsMethod = "ring.warnings";

type Options = RingOptions<Ring> & { readonly startup: Startup };

export class Ring extends RingEmitter {
  readonly config: NodeConfig;
  readonly peers: Peers;
  /** Calls members, through a third member if they aren't directly reachable. */
  readonly relay: Relay;
  /** Carries Redis pub/sub. Every node relays it, with or without a Redis server. */
  readonly mesh: Mesh;
  readonly coordination: Coordination;
  readonly #options: Options;
  readonly #runtime: Runtime;
  readonly #localData = new LocalData();
  readonly #held: HeldPartitions;
  readonly #services: RingServices;
  readonly #mapStore: MapStore;
  readonly #membership: Membership;
  readonly #coordinator: Coordinator;
  readonly #departure: Departure;
  readonly #calls: Calls;
  /** The parts that run, in the order in which they stop. */
  readonly #running: { stop(): unknown }[];
  readonly #hooks: Hooks;
  readonly #drain: CallDrain;
  readonly #lastRelease: LastRelease;
  #ownership: Ownership | undefined;
  #leaving: Promise<void> | undefined;
  #onClosed = (): void => {};
  readonly #closed = new Promise<void>((resolve) => {
    this.#onClosed = resolve;
  });
  readonly #binding: ProcessBinding;
  #isInApplication = false;

  /**
   * Joins the cluster, and resolves when the map includes this node. Throws NODE_ID_IN_USE,
   * PARTITIONS_MISMATCH, PORT_UNUSABLE, COORDINATION_REFUSED, RELEASE_REFUSED, JOIN_REFUSED, and
   * DEADLINE_EXCEEDED with the coordination store's last error.
   */
  static async join(options: RingOptions<Ring>): Promise<Ring> {
    const { ring, start } = await Ring.open(options, options.host === undefined ? "ring" : "cache");
    try {
      await start(options.host?.(ring));
      return ring;
    } catch (error) {
      await ring.stop();
      throw error;
    }
  }

  /**
   * {@link join} in two steps. The caller builds a partition host on the ring, and in the same tick either starts the ring with
   * it, or stops the ring. Without a host, the ring has no data.
   */
  static async open(
    options: RingOptions<Ring>,
    kind: NodeKind,
  ): Promise<{ ring: Ring; start(host?: PartitionHost): Promise<void> }> {
    const { config, runtime, log } = options;
    const { startup = new Startup({ runtime, log, timeoutMs: config.startTimeoutMs }) } = options;
    try {
      const ring = new Ring({ ...options, startup }, await openResources(options, kind, startup));
      return { ring, start: (host) => ring.#start(host) };
    } catch (error) {
      startup.close();
      throw error;
    }
  }

  private constructor(options: Options, resources: RingResources) {
    super(options.log);
    const { config, coordination, runtime, log, disk, onOwn, onRelease, whenHookFails = "retry" } = options;
    const { peers } = resources;
    this.#options = options;
    this.#runtime = runtime;
    this.config = config;
    this.coordination = coordination;
    this.peers = peers;
    this.#hooks = new Hooks({ runtime, log, whenHookFails });
    if (onOwn) this.onOwn(onOwn);
    if (onRelease) this.onRelease(onRelease);

    const held = new HeldPartitions(config.partitions);
    const localData = this.#localData;
    this.#held = held;
    this.#services = new RingServices({
      config,
      coordination,
      runtime,
      log,
      peers,
      members: resources.members,
      bucket: resources.bucket,
      settings: resources.settings,
      self: resources.self,
      disk,
      joinHistory: options.joinHistory,
      selfWatchingMax: options.selfWatchingMax,
      hasOnOwn: onOwn !== undefined,
      localData,
      held,
    });
    const { mapStore, membership, store } = this.#services.base;
    const { coordinator, succession } = this.#services.admission;
    this.#mapStore = mapStore;
    this.#membership = membership;
    this.#coordinator = coordinator;
    this.relay = this.#services.health.relay;
    this.mesh = new Mesh(this, runtime);
    this.#departure = new Departure({
      config,
      runtime,
      log,
      peers,
      mapStore,
      membership,
      store,
      coordinator,
      succession,
      disk,
      held,
      handBack: new HandBack({ log, mapStore, localData, peers }),
      release: () => this.#lastRelease.run(),
      isSuccessorStarting: options.isSuccessorStarting,
    });
    this.#calls = new Calls(this, runtime, log, {
      admission: (partition, ownershipEpoch) => this.#admission(partition, ownershipEpoch),
      ownershipOf(partition) {
        const { token, lifetime } = held.epochs[partition]!;
        return { token, signal: lifetime.signal };
      },
    });
    const { dispatcher } = this.#calls;
    const { requestDeadlineMs } = config;
    this.#drain = new CallDrain({ requestDeadlineMs, runtime, log, hooks: this.#hooks, dispatcher });
    this.#lastRelease = new LastRelease({
      runtime,
      log,
      localData,
      ring: this,
      drainTimeoutMs: config.drainTimeoutMs,
      calls: this.#calls,
      held,
      hooks: this.#hooks,
      drain: this.#drain,
      ownership: () => this.#ownership!,
    });
    this.#binding = new ProcessBinding(this, this.#closed, runtime, log);
    this.#serveMethods();
    this.#running = [this.mesh, this.#services, this.#calls];
  }

  #serveMethods(): void {
    serveCoordinator(this, this.#coordinator);
    this.handle(warningsMethod, () => this.inside().warnings);
    const { handlers = {} } = this.#options;
    for (const [method, handler] of Object.entries(handlers)) {
      const run = (payload: unknown, { from, key, partition, token, signal }: KeyContext): unknown =>
        handler.call(handlers, payload as never, { from, key, partition, token, signal, ring: this });
      this.#calls.handlers.set(method, { isSerial: true, run });
    }
  }

  async #start(host: PartitionHost | undefined): Promise<void> {
    const { runtime, log, startup } = this.#options;
    const { crashDetector, isolation, takeoverDelay, fencing } = this.#services.health;
    this.#localData.attach(host);
    if (host === undefined) this.#hooks.lateSaves = new LateSaves(this, runtime);
    const pacing = new HandoverPacing(this, runtime, this.#hooks, this.#held);
    const ownership = new Ownership({
      mapStore: this.#mapStore,
      membership: this.#membership,
      crashDetector,
      isolation,
      takeoverDelay,
      runtime,
      log,
      host,
      self: this.#membership.self,
      held: this.#held,
      departure: this.#departure,
      hooks: this.#hooks,
      drain: this.#drain,
      mayServe: (partition) => fencing.mayServe(partition),
      pace: (to) => pacing.wait(to),
      gather: (asked) => this.call(this.coordinator, changeMethod, asked),
      changed: () => {
        this.#calls.dispatcher.wake();
        this.notify("owned");
      },
    });
    new LoadTrials({
      ...{ runtime, log, ring: this, hooks: this.#hooks, held: this.#held, membership: this.#membership },
      hasData: host !== undefined,
      announce: (about) => this.#announce(about),
    });
    this.#ownership = ownership;
    this.#running.push({ stop: () => settledWithin(runtime, ownership.stop(), this.#lastRelease.leftMs) });
    this.#connect(ownership);
    try {
      await this.#enter();
    } catch (error) {
      const { candidacy } = this.#services.admission.succession;
      const hasTimedOut = error instanceof RingcacheError && error.code === "DEADLINE_EXCEEDED";
      const refusal = candidacy.refusal || (hasTimedOut ? candidacy.problem : "");
      await this.#abandon();
      if (refusal === "" || startup.isAborted) throw error;
      // Keep an error that already starts with the refusal, because it may add advice.
      if (error instanceof RingcacheError && error.message.startsWith(refusal)) throw error;
      throw new RingcacheError("JOIN_REFUSED", refusal, { cause: error });
    } finally {
      startup.close();
    }
  }

  #connect(ownership: Ownership): void {
    const services = this.#services;
    const { succession } = services.admission;
    this.#mapStore.subscribe((map, previous) => {
      this.peers.retain(map.members.filter((member) => member.id !== this.nodeId));
      services.mapChanged(map, previous);
      ownership.reconcile(map);
      this.#calls.dispatcher.wake();
      this.mesh.membershipChanged();
      this.notifyMap(map, previous, this.nodeId);
    });
    services.on("clients", () => {
      this.mesh.membershipChanged();
      this.notify("clients", this.clients);
    });
    services.on("stranded", () => this.notify("stranded"));
    services.on("health", () => ownership.check());
    services.on("lease", () => {
      this.#calls.dispatcher.wake();
      this.notify("lease");
      ownership.check();
    });
    const loop = new BlockedLoop({ ...this.#options, hooksMs: () => this.#hooks.totalMs });
    services.health.heartbeats.on("round", () => loop.sample());
    services.on("fenced", () => loop.fenced());
    services.on("fenced", () => void this.#rejoin(ownership));
    services.on("missed", () => {
      if (mayStartWithoutCache(this.map, succession.missing.current)) this.notify("unavailable");
    });
    const warnOfMissing = (): void => {
      // A cache gives vanished members up by itself. The warning's remedy needs a running member.
      if (this.#localData.isAttached || !this.isMember || !succession.missing.needOperator) return;
      services.off("missed", warnOfMissing);
      warnUnlessLogged(this.#options.log, succession.missing.warning, "RINGCACHE_CLUSTER");
    };
    services.on("missed", warnOfMissing);
    succession.on("removed", () => void this.#departure.drain().then(() => this.#membership.isolate()));
  }

  /** Registers this node, and waits for its admission. */
  async #enter(): Promise<void> {
    const options = this.#options;
    const { startup } = options;
    const { startTimeoutMs } = this.config;
    startup.cause = () => this.#services.restoreWaitsFor;
    startup.refusal = () => this.#services.admission.succession.candidacy.problem;
    // Load the member records and the map in parallel. A failure surfaces later, where the records are awaited.
    this.#membership.startWatch(this.#services.facts).catch(() => undefined);
    await passStartGate(this.#mapStore, { ...options, saved: options.disk });
    const { self } = this.#membership;
    await this.#passLevelGate(fenceOlderNodes);
    const hasMembers = (): boolean => livingMembers(this.map).some((member) => !isTooOld(member));
    if (this.isClient)
      await startup.within("a member", this.#waitFor(hasMembers, startTimeoutMs, "a member"));
    requireCompatible(this.map, self);
    await startup.within("the members", requireSameKind(this, self));
    await this.#passLevelGate(raiseOutdatedLevel);
    await this.#services.register(startup);
    await startup.within("the coordinator record", this.#coordinator.start());
    const admission = (isDecided: () => boolean): Promise<void> =>
      startup.within(
        "admission by the coordinator",
        this.#waitFor(isDecided, startTimeoutMs, "a partition map that includes this node"),
      );
    await this.#services.admission.succession.loopback.during(
      admission(() => this.isMember || kindMismatchOf(livingMembers(this.map), self) !== ""),
    );
    // A node of the other kind may have founded the cluster meanwhile.
    if (!this.isMember) await startup.within("the members", requireSameKind(this, self));
    await admission(() => this.isMember);
    // The map may have been restored meanwhile, or founded by an older node.
    await this.#passLevelGate(raiseOutdatedLevel);
  }

  async #passLevelGate(step: (options: LevelGateOptions) => Promise<void>): Promise<void> {
    if (!hasOutdatedLevel(this.map)) return;
    const options = { ...this.#options, members: this.#membership.bucket, mapStore: this.#mapStore };
    await options.startup.until(olderNodesStep, () => step(options).then(() => true));
  }

  /**
   * Cleans up after a failed start, so that neither the other nodes nor the next start have to wait for its
   * records to expire.
   */
  async #abandon(): Promise<void> {
    this.#departure.state = "left";
    const left = this.#membership.leave().then(() => this.#coordinator.resign());
    await settledWithin(this.#runtime, left, abandonMs);
    await this.stop();
  }

  /** @public */
  get nodeId(): string {
    return this.config.node;
  }

  /** The incarnation under which this node's calls are sent. A fenced node gets a new one before it rejoins. */
  get incarnation(): string {
    return this.peers.self.incarnation;
  }

  /** The latest partition map that this node knows. Applications use {@link table}. */
  get map(): PartitionMap {
    return this.#mapStore.map;
  }

  /** The latest partition map that this node knows. @public */
  get table(): Table {
    return releasedMapOf(this.map);
  }

  /** The live clients that this node knows. They aren't in the map, and only members can {@link call} them. @public */
  get clients(): readonly Member[] {
    return this.#membership.clients();
  }

  /** A running node whose requests can't reach the members. */
  get stranded(): StrandedNode | undefined {
    return this.#services.stranded;
  }

  /** @public */
  get coordinator(): string {
    return this.#coordinator.holder;
  }

  /** Whether this node's lease is valid and, unless it is a client, the map includes its current incarnation. @public */
  get isMember(): boolean {
    const { leaseHolds, self } = this.#membership;
    if (this.isClient) return leaseHolds;
    return leaseHolds && memberOf(this.map, self.id)?.incarnation === self.incarnation;
  }

  /**
   * Whether the map includes this incarnation, and its own lease or its replicas' peer leases cover all
   * partitions that it owns.
   */
  get mayServe(): boolean {
    if (this.isMember || this.isClient) return true;
    const isKnown = memberOf(this.map, this.nodeId)?.incarnation === this.incarnation;
    return (
      isKnown &&
      this.ownedPartitions().every((partition) => this.#services.health.fencing.mayServe(partition))
    );
  }

  /**
   * `left`: the node has handed everything over and accepts no partitions, even if a coordinator still assigns some.
   * @public
   */
  get state(): "open" | "leaving" | "left" | "closed" {
    return this.#departure.state;
  }

  /**
   * The time left on the store lease, during which this node's partitions can't be reassigned. 0 or less: it
   * has expired.
   */
  get leaseLeftMs(): number {
    return this.config.leaseMs - this.#membership.leaseAgeMs;
  }

  /**
   * Whether this node may act as the partition's owner in the current tick. Pass `leased` if
   * {@link leaseLeftMs} was already found positive in this tick. @public
   */
  serves(partition: number, leased = false): boolean {
    // After leaving, the member record is or will be removed, which lets other nodes take over immediately
    // despite any peer leases.
    if (this.#departure.state === "left" || this.#services.admission.failedDisk.isReliedOn) return false;
    return this.#held.isActive(partition) && (leased || this.#services.health.fencing.mayServe(partition));
  }

  /**
   * False for an applicant whose map the store has lost. A cluster that was founded on the empty store may admit it, and that
   * cluster's replicas would have later epochs than the restored owners, whose syncs they would block.
   */
  get acceptsReplicas(): boolean {
    return (
      this.state !== "left" && (!this.#mapStore.isRestoring || includes(this.map, this.#membership.self))
    );
  }

  #admission(partition: number, ownershipEpoch: number): Admission {
    if (this.state === "left" || this.state === "closed") return "refuse";
    const admission = this.#held.admission(partition, ownershipEpoch, this.map.epoch);
    return admission === "refuse" || this.serves(partition) ? admission : "wait";
  }

  /** How many of this node's partitions wait for `onOwn`. */
  get loading(): number {
    return this.#hooks.onOwn.length === 0 ? 0 : this.#held.loading;
  }

  /** Called by the partition host when the state of its replicas has changed. */
  backupsChanged(): void {
    this.#services.emit("health");
  }

  /** Tells the coordinator which partitions this node has no room for, so that it plans them elsewhere. */
  announceRefused(partitions: readonly number[]): void {
    const { refused: _, ...about } = aboutOf(this.#membership.self);
    this.#announce(partitions.length === 0 ? about : { ...about, refused: partitions });
  }

  /** Tells the coordinator this member's new memory limit, which decides its share of the partitions. */
  announceMemory(limitBytes: number): void {
    this.#announce({ ...aboutOf(this.#membership.self), memory: limitBytes });
  }

  #announce(about: About): void {
    void this.#membership.announce({ about }).then(() => this.#coordinator.planNow());
  }

  /**
   * Changes the map's overrides. `change` works as in `MapStore.publish`. Waits while the coordination store
   * is unavailable.
   */
  publishOverrides(change: (current: Overrides) => Overrides | undefined): Promise<void> {
    return this.#mapStore.publish((map) => {
      const overrides = change(map.overrides ?? {});
      return overrides && { ...map, epoch: map.epoch + 1, overrides };
    });
  }

  /** Resolves when this node knows that partition map or a later one. Throws DEADLINE_EXCEEDED. */
  waitForEpoch(epoch: number, timeoutMs: number): Promise<void> {
    return this.#waitFor(() => this.map.epoch >= epoch, timeoutMs, `partition map ${epoch}`);
  }

  /** Whether this node owns the partition, even if it is currently sealed, activating or without a lease. @public */
  holds(partition: number): boolean {
    return this.#held.holds(partition);
  }

  /** Whether this node's lease is still valid. */
  get isLeased(): boolean {
    return this.leaseLeftMs > 0;
  }

  /** Whether this node is a client, which holds no partitions. */
  get isClient(): boolean {
    return this.config.role === "client";
  }

  /**
   * The feature level that every member supports. Nothing from a higher level is sent or stored. @public
   */
  get featureLevel(): number {
    return featureLevelOf(this.map);
  }

  /** A key that is neither a string nor bytes counts as its text. @public */
  partitionFor(key: RingKey): number {
    return partitionOf(slotOf(keyBytesOf(key)), this.config.partitions);
  }

  /** The id of the partition's owner; empty while it has none. @public */
  nodeForPartition(partition: number): string {
    return this.map.assignments[partition]?.owner ?? "";
  }

  /** The id of the key's owner, which may change at any time. Use {@link callOwner} to reach it safely. @public */
  nodeFor(key: RingKey): string {
    return this.nodeForPartition(this.partitionFor(key));
  }

  /** @public */
  ownsKey(key: RingKey): boolean {
    const partition = this.partitionFor(key);
    return this.serves(partition) && this.#held.isLoaded(partition);
  }

  /** @public */
  ownedPartitions(): number[] {
    return this.#held.active();
  }

  /** Adds an `onOwn` hook. The hook isn't called for partitions that this node already owns. @public */
  onOwn(hook: Hook<OwnReason, { readonly ring: Ring }>): void {
    this.#hooks.onOwn.push((partitions, change) => hook(partitions, { ...change, ring: this }));
  }

  /** @public */
  onRelease(hook: Hook<ReleaseReason, { readonly ring: Ring }>): void {
    this.#hooks.onRelease.push((partitions, change) => hook(partitions, { ...change, ring: this }));
    if (this.#isInApplication && this.#hooks.onRelease.length === 1) this.saveBeforeExit();
  }

  /** Serves calls of `method`, 1 to 255 bytes of UTF-8; a second handler replaces the first. @public */
  handle<P = unknown, R = unknown>(method: string, handler: Handler<P, R>): void {
    this.#calls.handlers.set(method, { isSerial: false, run: handler as Handler });
  }

  /**
   * Calls a member by id. Throws NODE_UNKNOWN, METHOD_UNKNOWN, HANDLER_FAILED, PEER_*, LINK_LOST, DEADLINE_EXCEEDED,
   * OVERLOADED, VALUE_TOO_LARGE. @public
   */
  call<R = unknown>(node: string, method: string, payload?: unknown, timeout?: Timeout): Promise<R> {
    return keptAlive(this.#runtime, this.#calls.call(node, method, payload, timeout)) as Promise<R>;
  }

  /**
   * Calls the owner of `key`. The handler starts only on a node that serves the partition in that tick, and one node's
   * calls on a key start in order. During a move the call waits, up to `timeout`. Throws as {@link call}; with outcome
   * `unknown` the handler may have run. @public
   */
  callOwner<R = unknown>(key: RingKey, method: string, payload?: unknown, timeout?: Timeout): Promise<R> {
    const bytes = keyBytesOf(key);
    return this.#calls.toOwners.call(bytes, this.partitionFor(bytes), method, payload, timeout) as Promise<R>;
  }

  /** Calls every member, this one included. Returns one result each, in map order. @public */
  broadcast(method: string, payload?: unknown, timeout?: Timeout): Promise<BroadcastResult[]> {
    return keptAlive(this.#runtime, this.#calls.broadcast(method, payload, timeout));
  }

  /** The `--no-evict` patterns of all members. */
  noEvictOfMembers(): string[] {
    return noEvictOf(this.#membership.reports());
  }

  /** How many milliseconds the member's wall clock is ahead of this node's; undefined if not measured yet. */
  aheadMs(incarnation: string): number | undefined {
    const member = this.map.members.find((one) => one.incarnation === incarnation);
    return member && this.#services.health.heartbeats.clocks.aheadMsOf(member.id);
  }

  /** See `Clocks.fastestWallMs`. */
  get fastestWallMs(): number {
    return this.#services.health.heartbeats.clocks.fastestWallMs;
  }

  /** The incarnations of members and clients that are certain to have died or left. */
  departed(): ReadonlySet<string> {
    return this.#membership.view.departed(this.map.members);
  }

  /** Local diagnostics that aren't in the partition map. */
  inside(): RingDiagnostics {
    return ringDiagnostics(this.#services, this.#held, this.#hooks, this.#calls.slow);
  }

  /** @public */
  stats(): RingStats {
    return ringStats(this.map, this.#held.active().length, this.#coordinator.isCoordinator);
  }

  /** Resolves when the map has at least `count` live members. Throws DEADLINE_EXCEEDED. @public */
  async waitForNodes(count: number, timeout?: Timeout): Promise<void> {
    await this.#waitFor(
      () => livingMembers(this.map).length >= count,
      timeoutMsOf(timeout) ?? waitMs,
      counted(count, "node"),
    );
  }

  /** Resolves when every partition has an owner and none moves; onOwn may still run. Throws DEADLINE_EXCEEDED. @public */
  async waitForPartitions(timeout?: Timeout): Promise<void> {
    const hasStabilized = (): boolean => this.isMember && isStable(this.map);
    await this.#waitFor(hasStabilized, timeoutMsOf(timeout) ?? waitMs, "every partition to be settled");
  }

  /** Asks the coordinator to replan the whole ring, and resolves when the map is stable. @public */
  async rebalance(timeout: Timeout = waitMs): Promise<void> {
    if (this.coordinator !== "") await this.call(this.coordinator, planMethod, undefined, timeout);
    await this.waitForPartitions(timeout);
  }

  /**
   * Hands every partition over and accepts no new ones. Resolves when this node owns nothing, or logs an
   * error and resolves after `drainTimeoutMs`, or sooner if the coordination store is down and waiting would save no
   * entries. The node keeps routing calls. @public
   */
  drain(): Promise<void> {
    return keptAlive(
      this.#runtime,
      this.#departure.drain().then(() => this.#lastRelease.awaitCallers()),
    );
  }

  /**
   * Ties a ring of `joinRing` to its process. On SIGTERM and SIGINT it hands its partitions over, or releases them,
   * before the application's own listeners run. Resolves when `onOwn` has loaded this node's share, and then reports
   * ready to PM2 and `node:cluster`. @public
   */
  bindToProcess(options: BindOptions = {}): Promise<void> {
    const bind = (): Promise<void> => {
      if (this.#localData.isAttached)
        throw new RingcacheError("OPTION_INVALID", "this ring belongs to a cache: use cache.bindToProcess()");
      return this.#binding.bind();
    };
    return keptAlive(this.#runtime, bindToProcess(options, bind));
  }

  /**
   * Runs the last `onRelease` of a cache on standby, before its application closes what the hook needs. The entries are
   * still served afterwards.
   */
  releaseOnStandby(): Promise<void> {
    return keptAlive(this.#runtime, this.#lastRelease.runOnStandby());
  }

  /** Call it for a node on an application's thread. Once the node has `onRelease`, see `ProcessBinding.saveBeforeExit`. */
  saveBeforeExit(): void {
    this.#isInApplication = true;
    if (this.#hooks.onRelease.length > 0 && !this.isClient)
      this.#binding.saveBeforeExit(this.#localData.isAttached);
  }

  /** How many partitions have state that `onRelease` hasn't saved. */
  get unsaved(): number {
    return this.#hooks.unsaved(this.#held.all()).length;
  }

  /** Whether this node is leaving without the coordination store, and has no state that it could save meanwhile. */
  get isStalled(): boolean {
    return this.state === "leaving" && this.#membership.isCutOff && this.unsaved === 0;
  }

  /** Throws HOOK_FAILED if this node has left with state that `onRelease` failed to save. */
  requireSaved(): void {
    this.#lastRelease.requireSaved();
  }

  /**
   * Puts this node on standby after a shutdown signal; see `partition-map/standby.ts`. With `handsOver`, resolves like
   * {@link drain}. Otherwise the node keeps its partitions.
   */
  standBy(handsOver: boolean): Promise<void> {
    return keptAlive(this.#runtime, this.#departure.standBy(handsOver));
  }

  get isOnStandby(): boolean {
    return this.#departure.isOnStandby;
  }

  /**
   * Keeps serving while the applications of other nodes on standby need this one, until 8 s after {@link standBy} at
   * most.
   */
  awaitStandbys(fitsInOneMember: boolean): Promise<void> {
    return keptAlive(this.#runtime, this.#departure.awaitStandbys(fitsInOneMember));
  }

  /**
   * Reports that the disk has failed. Operations wait until this resolves, which is when no partition can be
   * resumed from that disk any more.
   */
  withoutDisk(): Promise<void> {
    return this.#services.admission.failedDisk.failed();
  }

  /** Whether another node is available to take partitions over. */
  get hasOthers(): boolean {
    return this.#departure.hasOthers();
  }

  /**
   * Leaves without a handover. The node stops serving once `drained` has resolved, and gives up its membership once
   * `saved` has. Other nodes take over the partitions that they have replicas of; the rest wait for this node's disk.
   */
  async withdraw(drained: () => Promise<void>, saved: () => Promise<void>): Promise<void> {
    this.#lastRelease.startDeadline();
    await keptAlive(this.#runtime, this.#departure.withdraw(drained, saved));
  }

  /**
   * Drains, releases what is left, and leaves the ring. It waits for hooks until `drainTimeoutMs`. With
   * `whenHookFails: "retry"`, it then throws HOOK_FAILED if `onRelease` hasn't succeeded. @public
   */
  close(): Promise<void> {
    this.#leaving ??= keptAlive(this.#runtime, this.#leave());
    return this.#leaving;
  }

  async #leave(): Promise<void> {
    this.#lastRelease.startDeadline();
    if (await this.#departure.leave()) await this.stop();
    this.requireSaved();
  }

  /**
   * Closes without handing anything over: to the others this node has died. Waits for `onRelease`, whose reason is
   * `lost`, until `drainTimeoutMs`. @public
   */
  stop(): Promise<void> {
    return keptAlive(this.#runtime, this.#stop());
  }

  async #stop(): Promise<void> {
    if (this.#departure.state === "closed") return;
    this.#departure.state = "closed";
    this.#options.startup.close();
    await Promise.all(this.#running.map((part) => part.stop()));
    await this.peers.close();
    this.removeAllListeners();
    await this.#options.closed?.();
    this.#onClosed();
  }

  async #rejoin(ownership: Ownership): Promise<void> {
    const { succession } = this.#services.admission;
    if (!succession.isRemoved)
      this.#options.log.error(
        { event: "fenced" },
        "this node was declared dead: it has stopped serving its partitions and is rejoining",
      );
    const identity = { id: this.nodeId, incarnation: nextIncarnation(this.incarnation) };
    ownership.loseAll({ ...this.#membership.self, ...identity });
    this.notify("fenced");
    if (succession.candidacy.hasYielded) this.notify("unavailable");
    this.peers.setSelf(identity);
    this.mesh.restart();
    void succession.candidacy.watch();
    await this.#services.health.fencing.rejoin(identity.incarnation, () => this.#departure.shouldRejoin);
  }

  #waitFor(holds: () => boolean, timeoutMs: number, what: string): Promise<void> {
    return keptAlive(this.#runtime, waitUntil(holds, what, timeoutMs, this.#runtime, this.#mapStore));
  }
}

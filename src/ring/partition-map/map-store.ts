/**
 * This node's view of the published partition map, and the only way to change it: compare-and-set on its revision.
 *
 * If the store loses its data, the last known map stays in force, and nothing is published until this node
 * ({@link MapStore.writeBack}) or another has restored it. The restored epoch is far above any that may have been lost,
 * so epochs keep increasing for every node. A map that was deleted or overwritten externally is restored in the same
 * way.
 */

import { backoff } from "../../base/backoff.ts";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Bucket, Watch } from "../../coordination/coordination.ts";
import type { Log } from "../../telemetry/log.ts";
import { addClaim } from "./claim.ts";
import { MapBases, mapKey } from "./map-bases.ts";
import { assertSuccessor } from "./map-invariants.ts";
import { encodeMap } from "./map-wire.ts";
import { announceNewerMap, decodeNewerMap, isAheadOf, type NewerMap, newerMapKey } from "./newer-map.ts";
import {
  emptyMap,
  follows,
  isDifferentCluster,
  type Member,
  type PartitionMap,
  rollsBack,
  withHistory,
} from "./partition-map.ts";
import { decodeRecoveryRequest, type RecoveryRequest, recoveryKey } from "./recovery-request.ts";
import { tokenBaseAt, tokenBaseOf, withTokenBase } from "./tokens.ts";

/** Delay between retries while the store doesn't answer or returns stale reads. */
const retryDelayMs = backoff({ firstMs: 20, maxMs: 500 });
/**
 * After this many unconfirmed writes, every retry is delayed. In a coordination folder where fsync fails, each write is
 * stored and fails at once, so immediate retries would starve the event loop.
 */
const unconfirmedMax = 8;
/** A restoration raises the epoch by this much: more than could have been published unseen by any live node. */
const restoredEpochStep = 1_000;

export interface MapStoreOptions {
  readonly bucket: Bucket;
  readonly partitions: number;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Identifies this process in the `writer` of its maps. */
  readonly writer: string;
  /** The {@link History} id to use if this node founds the cluster. Must be unique to this node. */
  readonly history?: string;
  /** Reports the outcome of each publication attempt: an error, or none if the store answered. */
  readonly stored?: (error?: unknown) => void;
}

export interface LossListener {
  /**
   * The store has lost the map, which must be restored. Called again if it is lost again before that. `why`
   * is undefined if the loss predates this node's start and the map comes from its disk.
   */
  lost(why: string | undefined): void;
  /** Called when a new map rolls back maps that this node has seen and may have acted on. */
  rolledBack(): void;
}

export class MapStore {
  /** The operator's latest recovery request, if the store has one. */
  recoveryRequest: RecoveryRequest | undefined;
  #newerMap: NewerMap | undefined;
  readonly #options: MapStoreOptions;
  readonly #bases: MapBases;
  readonly #listeners = new Set<(map: PartitionMap, previous: PartitionMap) => void>();
  #lossListener: LossListener | undefined;
  #map: PartitionMap;
  #revision = 0;
  /** Incremented whenever the store loses its data, which invalidates earlier revisions. */
  #storeLosses = 0;
  /** Resolves when all maps received so far have been decoded, including fetching their bases. */
  #reading: Promise<void> = Promise.resolve();
  #attempts = 0;
  #watch: Watch | undefined;
  #closed = false;
  /** Serializes this node's publications, because concurrent ones would only conflict with each other. */
  #queue: Promise<void> = Promise.resolve();
  /** Set while the store lacks the map. `ended` resolves once it is restored. */
  #restoration: { readonly ended: Promise<void>; readonly end: () => void } | undefined;
  #restorations = 0;
  /** The map comes from this node's disk. The store may have one after all, if its first answer was stale. */
  #isFromDisk = false;
  /** A stored value that the restoration must overwrite, such as the map of a node that started on the empty store. */
  #valueToOverwrite = { revision: 0, epoch: 0 };
  /** The last revision that overwrote or deleted the map in an otherwise intact store; 0 if none did. */
  #overwrittenAt = 0;
  /** The highest token epoch of any other cluster that has used the store while it lacked this map. */
  #foreignTokenEpoch = 0;

  constructor(options: MapStoreOptions) {
    this.#options = options;
    this.#bases = new MapBases(options);
    this.#map = emptyMap(options.partitions);
  }

  get map(): PartitionMap {
    return this.#map;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /**
   * Whether the store has lost the map and this node hasn't seen it restored. The last known map stays in
   * force meanwhile.
   */
  get isRestoring(): boolean {
    return this.#restoration !== undefined;
  }

  /**
   * The store's generation. It gets a suffix while the map is overwritten, so that nodes can tell which peers
   * have noticed that.
   */
  get generation(): string {
    const { generation } = this.#options.bucket;
    return this.#overwrittenAt === 0 || generation === ""
      ? generation
      : `${generation}/${this.#overwrittenAt}`;
  }

  /** The listener is called in the tick in which this node learns of a newer map. */
  subscribe(listener: (map: PartitionMap, previous: PartitionMap) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Sets the component that restores a lost map. */
  onLoss(listener: LossListener): void {
    this.#lossListener = listener;
  }

  /** Starts watching, and resolves once the currently stored map has been read. */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#options.bucket.watch({
        change: (change) => {
          if (change.key === mapKey) this.#adopt(change.value, change.revision);
          else if (change.key === recoveryKey) this.recoveryRequest = decodeRecoveryRequest(change.value);
          else if (change.key === newerMapKey) this.#newerMap = decodeNewerMap(change.value);
        },
        current: () => void this.#reading.then(resolve, reject),
        lost: () => this.#onStoreLoss(),
        ended: (error) => {
          this.#options.log.error(
            { event: "table-watch-ended", error: error.message },
            "the partition map watch ended",
          );
          reject(error);
        },
      });
    });
  }

  /** Adopts the map from this node's disk because the store has none, and starts restoring it. */
  adoptFromDisk(saved: PartitionMap): void {
    this.#isFromDisk = true;
    this.#replace(saved);
    this.#beginRestoration(undefined);
  }

  /** The map that is being restored comes from this node's disk. */
  get isFromDisk(): boolean {
    return this.#isFromDisk;
  }

  /** Whether an operator has requested that the map from this node's disk be restored. */
  get isRecoveryRequested(): boolean {
    return this.#isFromDisk && this.recoveryRequest !== undefined;
  }

  /** Defined while some node's data folder is known to be ahead of {@link map}. */
  get newerMap(): NewerMap | undefined {
    return isAheadOf(this.#newerMap, this.#map) ? this.#newerMap : undefined;
  }

  /**
   * Records in the store that the node's data folder has a newer map. Never rejects; repeat it for as long as
   * that is true.
   */
  async announce(node: string, saved: PartitionMap): Promise<void> {
    if (this.newerMap === undefined)
      await announceNewerMap(this.#options.bucket, node, saved).catch(() => undefined);
  }

  /**
   * Records in the store that this cluster's map is missing. Never rejects, but returns false if the store
   * didn't answer.
   */
  claim(cluster: string): Promise<boolean> {
    return addClaim(this.#options.bucket, cluster).then(
      () => true,
      () => false,
    );
  }

  close(): void {
    this.#closed = true;
    this.#bases.close();
    this.#watch?.stop();
    this.#listeners.clear();
    this.#restoration?.end();
  }

  /**
   * Publishes the result of `change` on the current map, unless it is undefined. When this resolves, the
   * outcome is decided and visible in {@link map}. After a conflict or a lost reply, `change` runs again on
   * the newer map, so it must be pure and return undefined once its change is present. Waits while the map is
   * being restored. Rejects with CLOSED.
   */
  publish(change: (map: PartitionMap) => PartitionMap | undefined): Promise<void> {
    const run = this.#queue.then(() => this.#publish(change));
    this.#queue = run.catch(() => undefined);
    return run;
  }

  /**
   * A linearizable read: resolves once this node has a map that was the latest at some point after the call.
   * It republishes the map with the next epoch, because only a compare-and-set is never stale. `edit` may
   * change the members' details on the way.
   */
  confirm(edit = (member: Member): Member => member): Promise<void> {
    const restorations = this.#restorations;
    return this.publish((map) =>
      this.#restorations > restorations
        ? undefined
        : { ...map, epoch: map.epoch + 1, members: map.members.map(edit) },
    );
  }

  /** Reads the store to see whether another node has restored the map, because the watch may lag. */
  async checkRestored(): Promise<void> {
    if (this.isRestoring && !this.#closed) await this.#catchUp(0);
  }

  /**
   * Writes this node's map back to a store that has lost it, unless another node already has. The caller must be sure
   * that no live node knows a newer map. Makes one attempt; {@link isRestoring} shows whether another is needed.
   */
  async writeBack(): Promise<void> {
    if (!this.isRestoring || this.#closed) return;
    const { bucket, history, log } = this.#options;
    const { revision, epoch } = this.#valueToOverwrite;
    const map = {
      ...this.#map,
      epoch: Math.max(this.#map.epoch, epoch, this.recoveryRequest?.epoch ?? 0) + restoredEpochStep,
      writer: this.#nextWriter(),
      ...withHistory({ id: this.#map.history?.id ?? history, restoredFrom: this.#map.epoch }),
    };
    const value = encodeMap(withTokenBase(map, this.#restoredTokenBase(map.epoch)));
    try {
      const result =
        revision === 0 ? await bucket.create(mapKey, value) : await bucket.update(mapKey, value, revision);
      if (result.written) {
        const message = `restored partition map ${this.#map.epoch} to the coordination store as ${map.epoch}`;
        log.warn({ event: "table-restored", epoch: map.epoch }, message);
        this.#adopt(value, result.revision);
      }
    } catch (error) {
      log.debug(
        { event: "restore-unanswered", error: messageOf(error) },
        "the coordination store did not confirm restoring the partition map",
      );
    }
    await this.checkRestored();
  }

  /**
   * The base that puts the tokens of a map restored at `epoch` above those that other clusters have given meanwhile.
   * Partitions from disks get later epochs than that, whereas those in memory keep theirs.
   */
  #restoredTokenBase(epoch: number): number {
    const byClock = this.#isFromDisk ? tokenBaseAt(this.#options.runtime.wallMs()) - epoch : 0;
    return Math.max(byClock, this.#foreignTokenEpoch, this.recoveryRequest?.tokenBase ?? 0);
  }

  /**
   * Adopts the stored map, for when no node is left that could restore the known one. Returns false if the
   * store has none.
   */
  async adoptStored(): Promise<boolean> {
    const entry = await this.#options.bucket.get(mapKey);
    const map = entry && (await this.#bases.read(entry.value, entry.revision));
    if (entry === undefined || map === undefined || typeof map === "string" || !this.isRestoring)
      return false;
    this.#endRestoration();
    this.#revision = entry.revision;
    this.#replace(map);
    return true;
  }

  /** During a restoration, adopts a newer map that another node saw before the store lost it. */
  learn(value: Uint8Array): void {
    const map = this.#bases.decode(value);
    if (typeof map === "string" || !this.isRestoring || !follows(map, this.#map)) return;
    this.#replace(map);
  }

  /** The stored map as far as this node knows, encoded for a peer that is at `epoch`; undefined if it isn't newer. */
  published(epoch: number): { value: Uint8Array; revision: number; generation: string } | undefined {
    const { generation } = this;
    if (this.isRestoring || this.#revision === 0 || generation === "") return undefined;
    if (this.#map.epoch <= epoch) return undefined;
    return { value: encodeMap(this.#map), revision: this.#revision, generation };
  }

  /**
   * Adopts a peer's {@link published} map from the same store generation, as if the watch had delivered it.
   * Returns true if it was newer.
   */
  adoptFromPeer(value: Uint8Array, revision: number): boolean {
    const { epoch } = this.#map;
    if (!this.isRestoring && epoch > 0) this.#adopt(value, revision);
    return this.#map.epoch > epoch;
  }

  async #publish(change: (map: PartitionMap) => PartitionMap | undefined): Promise<void> {
    let retries = 0;
    let unconfirmed = 0;
    for (;;) {
      while (this.#restoration !== undefined && !this.#closed) await this.#restoration.ended;
      if (this.#closed) throw new RingcacheError("CLOSED", "the ring was closed");
      const base = this.#revision;
      const storeLosses = this.#storeLosses;
      const next = change(this.#map);
      if (next === undefined) return;
      assertSuccessor(next, this.#map);
      const history = this.#map.epoch > 0 ? this.#map.history : undefined;
      const { id = this.#options.history, restoredFrom = 0 } = history ?? {};
      const tokenBase = this.#map.epoch === 0 ? tokenBaseAt(this.#options.runtime.wallMs()) : 0;
      const map = {
        ...withTokenBase(next, tokenBase),
        writer: this.#nextWriter(),
        ...withHistory({ id, restoredFrom }),
      };
      const value = await this.#bases.encode(map, this.#map);
      // The store may have lost its data meanwhile, in which case the same revision number means something else.
      if (storeLosses !== this.#storeLosses || base !== this.#revision || this.isRestoring) continue;
      try {
        const result =
          base === 0
            ? await this.#options.bucket.create(mapKey, value)
            : await this.#options.bucket.update(mapKey, value, base);
        this.#options.stored?.();
        if (result.written) {
          // The map may have been lost or overwritten before the reply arrived.
          if (this.isRestoring) this.learn(encodeMap(map));
          else this.#adopt(value, result.revision);
          return;
        }
      } catch (error) {
        // Without a reply, the write may have been stored or still may be. Only a newer revision decides
        // that: either this write's, or that of a retry on the same base.
        this.#options.log.debug(
          { event: "table-write-unanswered", error: messageOf(error) },
          "the coordination store did not confirm a partition map write",
        );
        this.#options.stored?.(error);
        unconfirmed++;
      }
      if (!(await this.#catchUp(base)) || unconfirmed > unconfirmedMax) {
        await sleep(this.#options.runtime, retryDelayMs(retries++) * (0.5 + this.#options.runtime.random()));
      } else {
        retries = 0;
      }
    }
  }

  /** Reads the stored map if necessary, and returns whether this node then knows a revision newer than `base`. */
  async #catchUp(base: number): Promise<boolean> {
    if (this.#revision > base) return true;
    try {
      const entry = await this.#options.bucket.get(mapKey);
      if (entry !== undefined) this.#adopt(entry.value, entry.revision);
      await this.#reading;
    } catch (error) {
      this.#options.log.debug(
        { event: "table-read-failed", error: messageOf(error) },
        "the partition map can't be read now",
      );
    }
    return this.#revision > base;
  }

  #onStoreLoss(): void {
    this.#storeLosses++;
    this.recoveryRequest = undefined;
    this.#newerMap = undefined;
    this.#bases.forget();
    this.#revision = 0;
    this.#valueToOverwrite = { revision: 0, epoch: 0 };
    this.#overwrittenAt = 0;
    // A node that has seen no map has nothing to restore.
    if (this.#closed || this.#map.epoch === 0) return;
    this.#beginRestoration("the coordination store has lost its data");
  }

  /**
   * Handles an invalid or outdated value under the map's key. No node publishes one, so it was written
   * externally, for example by hand.
   */
  #handleOverwrite(why: string, revision: number, epoch: number): void {
    if (this.#map.epoch === 0) {
      // A node that knows the map will restore it. If there is none, the first map overwrites this revision.
      this.#revision = revision;
      if (this.recoveryRequest !== undefined) return;
      this.#options.log.error(
        { event: "table-unreadable", revision, error: why },
        `the coordination store has no valid partition map: ${why}`,
      );
      return;
    }
    this.#revision = 0;
    this.#valueToOverwrite = { revision, epoch };
    this.#overwrittenAt = revision;
    this.#beginRestoration(`the coordination store no longer has the latest partition map: ${why}`);
  }

  #beginRestoration(why: string | undefined): void {
    if (this.#restoration === undefined) {
      let end = (): void => {};
      const ended = new Promise<void>((resolve) => {
        end = resolve;
      });
      this.#restoration = { ended, end };
    }
    this.#lossListener?.lost(why);
  }

  #endRestoration(): void {
    this.#restorations++;
    this.#isFromDisk = false;
    this.#overwrittenAt = 0;
    this.#restoration?.end();
    this.#restoration = undefined;
  }

  /** Decodes and applies a new revision of the map's key. `value` is undefined if the key was deleted. */
  #adopt(value: Uint8Array | undefined, revision: number): void {
    if (!this.#isNew(revision)) return;
    const found = value === undefined ? "it was removed" : this.#bases.read(value, revision);
    if (found instanceof Promise) this.#reading = this.#applyWhenDecoded(found, revision);
    else this.#applyDecoded(found, revision);
  }

  async #applyWhenDecoded(
    found: Promise<PartitionMap | string | undefined>,
    revision: number,
  ): Promise<void> {
    const storeLosses = this.#storeLosses;
    const [map] = await Promise.all([found, this.#reading]);
    if (map !== undefined && storeLosses === this.#storeLosses && this.#isNew(revision))
      this.#applyDecoded(map, revision);
  }

  #isNew(revision: number): boolean {
    return revision > Math.max(this.#revision, this.#valueToOverwrite.revision) && !this.#closed;
  }

  /** Adopts a decoded map, or handles it as an overwrite. If `found` is a string, it says why there is no valid map. */
  #applyDecoded(found: PartitionMap | string, revision: number): void {
    const isMap = typeof found !== "string";
    const epoch = isMap ? found.epoch : 0;
    const known = this.#map;
    const isRestored = isMap && this.#restoration !== undefined && this.#isRestored(found);
    if (this.#restoration !== undefined && !isRestored) {
      if (isMap && tokenBaseOf(found) !== tokenBaseOf(known))
        this.#foreignTokenEpoch = Math.max(this.#foreignTokenEpoch, tokenBaseOf(found) + epoch);
      // All nodes must agree on the revision in `generation`, and some may have seen only this one.
      if (this.#overwrittenAt > 0) this.#handleOverwrite("it was overwritten again", revision, epoch);
      else this.#valueToOverwrite = { revision, epoch };
      return;
    }
    if (!isMap || (epoch <= known.epoch && !isRestored)) {
      const refused = { event: "table-refused", epoch, known: known.epoch, revision } as const;
      if (isMap) this.#options.log.error(refused, "rejected an outdated partition map");
      this.#handleOverwrite(isMap ? `it holds partition map ${epoch}` : found, revision, epoch);
      return;
    }
    const map = found;
    if (this.#restoration !== undefined) this.#endRestoration();
    if (isDifferentCluster(map.history, known.history)) {
      this.#options.log.error(
        { event: "platform-replaced", epoch: map.epoch },
        "this node started while the coordination store was empty: joining the restored cluster",
      );
    }
    this.#revision = revision;
    this.#replace(map);
  }

  #replace(map: PartitionMap): void {
    const previous = this.#map;
    this.#map = map;
    this.#bases.follow(map);
    // Report a rollback before any listener acts on the map.
    if (rollsBack(map, previous)) this.#lossListener?.rolledBack();
    for (const listener of [...this.#listeners]) listener(map, previous);
  }

  /** Whether this map ends the restoration: it was restored by a node that knew the lost history, or was never lost. */
  #isRestored(map: PartitionMap): boolean {
    const { epoch, history } = this.#map;
    const later = (map.history?.restoredFrom ?? 0) - (history?.restoredFrom ?? 0);
    if (later === 0)
      return this.#isFromDisk && map.epoch >= epoch && !isDifferentCluster(map.history, history);
    return later > 0 && follows(map, this.#map);
  }

  #nextWriter(): string {
    return `${this.#options.writer}/${++this.#attempts}`;
  }
}

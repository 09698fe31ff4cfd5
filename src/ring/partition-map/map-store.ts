/**
 * This node's view of the published table, and the one way to change it: compare-and-set on its revision. If the store
 * loses its data, what this node knows stays in force; nothing is published until a table is back in the store, written by
 * this node ({@link MapStore.writeBack}) or another. Its epoch is far above any that may have been lost, so that
 * epochs go up for every node, whatever it had seen. The same goes for a table that somebody else has removed or written over.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import type { Runtime } from "../../base/runtime.ts";
import { sleep } from "../../base/runtime.ts";
import type { Bucket, Watch } from "../../coordination/coordination.ts";
import type { Log } from "../../telemetry/log.ts";
import { addClaim } from "./claim.ts";
import { MapBases, tableKey } from "./map-bases.ts";
import { encodeTable } from "./map-wire.ts";
import { announceNewerMap, decodeNewerMap, isAheadOf, type NewerMap, newerMapKey } from "./newer-map.ts";
import { emptyTable, follows, isAnother, type Table, undoes, withHistory } from "./partition-map.ts";
import { decodeRecoveryRequest, type RecoveryRequest, recoveryKey } from "./recovery-request.ts";

/** Between two looks at a store that doesn't answer or answers with what is known to be old. */
const retryDelayMs = 20;
const retryDelayMsMax = 500;
/** More tables than could have been published without any living node having seen one of them. */
const restoredEpochStep = 1_000;

export interface MapStoreOptions {
  readonly bucket: Bucket;
  readonly partitions: number;
  readonly runtime: Runtime;
  readonly log: Log;
  /** Names this process among the writers. */
  readonly writer: string;
  /** Names the history of tables if this node is the one to begin it, see {@link History}: no other node's. */
  readonly history?: string;
  /** Told how each attempt to publish ended: with an error, or without one if the store has decided it. */
  readonly stored?: (error?: unknown) => void;
}

export interface LossListener {
  /**
   * The store has lost the table, as `why` says; it is to be written back. Told again if it is lost again before that. Undefined: before this node was
   * started, whose disk has it.
   */
  lost(why: string | undefined): void;
  /** A table is in force that knows nothing of tables which this node has seen, and may have acted on. */
  undone(): void;
}

export class MapStore {
  /** The operator's latest, if the store has one. */
  recoveryRequest: RecoveryRequest | undefined;
  #newerMap: NewerMap | undefined;
  readonly #options: MapStoreOptions;
  readonly #bases: MapBases;
  readonly #listeners = new Set<(table: Table, previous: Table) => void>();
  #lossListener: LossListener | undefined;
  #table: Table;
  #revision = 0;
  /** Grows when what the store had before is void. */
  #life = 0;
  /** Ends when what was found in the store so far has been read. */
  #reading: Promise<void> = Promise.resolve();
  #attempts = 0;
  #watch: Watch | undefined;
  #closed = false;
  /** Publications of this node run one after the other: they would only conflict with each other. */
  #queue: Promise<void> = Promise.resolve();
  /** Ends when a table is back in a store that lost it. */
  #restoration: { readonly ended: Promise<void>; readonly end: () => void } | undefined;
  #restorations = 0;
  /** From this node's disk: the store may have a table all the same, and have answered without it. */
  #isRecalled = false;
  /** A table in the store that isn't the one to be restored: of a node that was started on the empty store. */
  #intruder = { revision: 0, epoch: 0 };
  /** The last revision that took the table's place in a store that has lost nothing else; 0: none did. */
  #spoiltAt = 0;

  constructor(options: MapStoreOptions) {
    this.#options = options;
    this.#bases = new MapBases(options);
    this.#table = emptyTable(options.partitions);
  }

  get table(): Table {
    return this.#table;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** The store has lost the table, and none is back yet as far as this node knows: it knows the last of those before. */
  get isRestoring(): boolean {
    return this.#restoration !== undefined;
  }

  /** Of the store; another one while something has taken the table's place, so that nodes know who has noticed. */
  get generation(): string {
    const { generation } = this.#options.bucket;
    return this.#spoiltAt === 0 || generation === "" ? generation : `${generation}/${this.#spoiltAt}`;
  }

  /** Called in the turn in which a newer table becomes known here. */
  subscribe(listener: (table: Table, previous: Table) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Who sees to it that a lost table comes back. */
  onLoss(listener: LossListener): void {
    this.#lossListener = listener;
  }

  /** Resolves when the table that was there has been seen. */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#options.bucket.watch({
        change: (change) => {
          if (change.key === tableKey) this.#adopt(change.value, change.revision);
          else if (change.key === recoveryKey) this.recoveryRequest = decodeRecoveryRequest(change.value);
          else if (change.key === newerMapKey) this.#newerMap = decodeNewerMap(change.value);
        },
        current: () => void this.#reading.then(resolve, reject),
        lost: () => this.#lost(),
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

  /** The store has no table, so the one from this node's disk is in force, and is to be written back. */
  recall(saved: Table): void {
    this.#isRecalled = true;
    this.#replace(saved);
    this.#beginRestoration(undefined);
  }

  /** The map that is being restored comes from this node's disk. */
  get isRecalled(): boolean {
    return this.#isRecalled;
  }

  /** The operator has asked for the recalled table to be written back. */
  get isRecoveryRequested(): boolean {
    return this.#isRecalled && this.recoveryRequest !== undefined;
  }

  /** Defined while some node's data folder is known to be ahead of {@link table}. */
  get newerMap(): NewerMap | undefined {
    return isAheadOf(this.#newerMap, this.#table) ? this.#newerMap : undefined;
  }

  /** Never rejects; to be repeated for as long as the folder is ahead. */
  async announce(node: string, saved: Table): Promise<void> {
    if (this.newerMap === undefined)
      await announceNewerMap(this.#options.bucket, node, saved).catch(() => undefined);
  }

  /** Never rejects. False: the store didn't answer. */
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
   * Publishes `change(current table)` unless that is undefined. When this resolves the outcome is decided and
   * {@link table} is at least as new as it: look there. A conflict or a lost answer runs `change` again on the
   * newer table, so it must be a pure function that returns undefined once its work is done. While the store is
   * without a table it waits. Rejects with CLOSED.
   */
  publish(change: (table: Table) => Table | undefined): Promise<void> {
    const run = this.#queue.then(() => this.#publish(change));
    this.#queue = run.catch(() => undefined);
    return run;
  }

  /** Resolves when the table that is known then was the latest at some time after the call. */
  confirm(): Promise<void> {
    const restorations = this.#restorations;
    return this.publish((table) =>
      this.#restorations > restorations ? undefined : { ...table, epoch: table.epoch + 1 },
    );
  }

  /** Reads the store: whether another node has written the table back, which the watch may show later. */
  async look(): Promise<void> {
    if (this.isRestoring && !this.#closed) await this.#catchUp(0);
  }

  /**
   * Writes the table that this node knows into a store that has lost it, unless another has. Only for who knows that no
   * living node knows a newer one. Resolves after one attempt; {@link isRestoring} says whether there is to be another.
   */
  async writeBack(): Promise<void> {
    if (!this.isRestoring || this.#closed) return;
    const { bucket, history, log } = this.#options;
    const { revision, epoch } = this.#intruder;
    const table = {
      ...this.#table,
      epoch: Math.max(this.#table.epoch, epoch, this.recoveryRequest?.epoch ?? 0) + restoredEpochStep,
      writer: this.#nextWriter(),
      ...withHistory({ id: this.#table.history?.id ?? history, restoredFrom: this.#table.epoch }),
    };
    const value = encodeTable(table);
    try {
      const result =
        revision === 0
          ? await bucket.create(tableKey, value)
          : await bucket.update(tableKey, value, revision);
      if (result.written) {
        const message = `restored partition map ${this.#table.epoch} to the coordination store as ${table.epoch}`;
        log.warn({ event: "table-restored", epoch: table.epoch }, message);
        this.#adopt(value, result.revision);
      }
    } catch (error) {
      log.debug(
        { event: "restore-unanswered", error: messageOf(error) },
        "the coordination store did not confirm restoring the partition map",
      );
    }
    await this.look();
  }

  /** Nobody is left who could write the known table back: follows the one that the store has. False: it has none. */
  async giveWay(): Promise<boolean> {
    const entry = await this.#options.bucket.get(tableKey);
    const table = entry && (await this.#bases.read(entry.value, entry.revision));
    if (entry === undefined || table === undefined || typeof table === "string" || !this.isRestoring)
      return false;
    this.#endRestoration();
    this.#revision = entry.revision;
    this.#replace(table);
    return true;
  }

  /** A newer table than the known one that another node has seen before the store lost it. */
  learn(value: Uint8Array): void {
    const table = this.#bases.decode(value);
    if (typeof table === "string" || !this.isRestoring || !follows(table, this.#table)) return;
    this.#replace(table);
  }

  /** What the store holds as far as this node knows, to tell who knows only `epoch`; undefined if that isn't newer. */
  published(epoch: number): { value: Uint8Array; revision: number; generation: string } | undefined {
    const { generation } = this;
    if (this.isRestoring || this.#revision === 0 || generation === "") return undefined;
    if (this.#table.epoch <= epoch) return undefined;
    return { value: encodeTable(this.#table), revision: this.#revision, generation };
  }

  /** What another node has seen {@link published} in this life of the store, as if the watch had shown it. True if it was new. */
  overhear(value: Uint8Array, revision: number): boolean {
    const { epoch } = this.#table;
    if (!this.isRestoring && epoch > 0) this.#adopt(value, revision);
    return this.#table.epoch > epoch;
  }

  async #publish(change: (table: Table) => Table | undefined): Promise<void> {
    let delayMs = retryDelayMs;
    for (;;) {
      while (this.#restoration !== undefined && !this.#closed) await this.#restoration.ended;
      if (this.#closed) throw new RingcacheError("CLOSED", "the ring was closed");
      const base = this.#revision;
      const life = this.#life;
      const next = change(this.#table);
      if (next === undefined) return;
      const history = this.#table.epoch > 0 ? this.#table.history : undefined;
      const { id = this.#options.history, restoredFrom = 0 } = history ?? {};
      const table = { ...next, writer: this.#nextWriter(), ...withHistory({ id, restoredFrom }) };
      const value = await this.#bases.encode(table, this.#table);
      // The store may have lost all meanwhile: then this number is another revision's.
      if (life !== this.#life || base !== this.#revision || this.isRestoring) continue;
      try {
        const result =
          base === 0
            ? await this.#options.bucket.create(tableKey, value)
            : await this.#options.bucket.update(tableKey, value, base);
        this.#options.stored?.();
        if (result.written) {
          // Something may have taken its place before the answer came.
          if (this.isRestoring) this.learn(encodeTable(table));
          else this.#adopt(value, result.revision);
          return;
        }
      } catch (error) {
        // No answer is not an answer: the write may be stored, or still be. Only a newer revision decides, either
        // this one's or that of the same change tried again on the same base.
        this.#options.log.debug(
          { event: "table-write-unanswered", error: messageOf(error) },
          "the coordination store did not confirm a partition map write",
        );
        this.#options.stored?.(error);
        if (mutants.timeoutIsFailure) return;
      }
      if (!(await this.#catchUp(base))) {
        await sleep(this.#options.runtime, delayMs * (0.5 + this.#options.runtime.random()));
        delayMs = Math.min(delayMs * 2, retryDelayMsMax);
      } else {
        delayMs = retryDelayMs;
      }
    }
  }

  /** Looks for a revision newer than `base`; false if none could be had. */
  async #catchUp(base: number): Promise<boolean> {
    if (this.#revision > base) return true;
    try {
      const entry = await this.#options.bucket.get(tableKey);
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

  #lost(): void {
    this.#life++;
    this.recoveryRequest = undefined;
    this.#newerMap = undefined;
    this.#bases.forget();
    this.#revision = 0;
    this.#intruder = { revision: 0, epoch: 0 };
    this.#spoiltAt = 0;
    // A node that has seen no table has nothing to restore.
    if (this.#closed || this.#table.epoch === 0) return;
    this.#beginRestoration("the coordination store has lost its data");
  }

  /** Nobody publishes what isn't a table, or one before the known: it was written by hand, say. */
  #spoilt(why: string, revision: number, epoch: number): void {
    if (this.#table.epoch === 0) {
      // Whoever knows the table writes it back. If nobody does, this is where the first one goes.
      this.#revision = revision;
      if (this.recoveryRequest !== undefined) return;
      this.#options.log.error(
        { event: "table-unreadable", revision, error: why },
        `the coordination store has no valid partition map: ${why}`,
      );
      return;
    }
    this.#revision = 0;
    this.#intruder = { revision, epoch };
    this.#spoiltAt = revision;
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
    this.#isRecalled = false;
    this.#spoiltAt = 0;
    this.#restoration?.end();
    this.#restoration = undefined;
  }

  /** `value` undefined: it was removed. */
  #adopt(value: Uint8Array | undefined, revision: number): void {
    if (!this.#isNew(revision)) return;
    const found = value === undefined ? "it was removed" : this.#bases.read(value, revision);
    if (found instanceof Promise) this.#reading = this.#takeLater(found, revision);
    else this.#take(found, revision);
  }

  async #takeLater(found: Promise<Table | string | undefined>, revision: number): Promise<void> {
    const life = this.#life;
    const [table] = await Promise.all([found, this.#reading]);
    if (table !== undefined && life === this.#life && this.#isNew(revision)) this.#take(table, revision);
  }

  #isNew(revision: number): boolean {
    return revision > Math.max(this.#revision, this.#intruder.revision) && !this.#closed;
  }

  /** `found`: the table of that revision, or why there is none. */
  #take(found: Table | string, revision: number): void {
    const isTable = typeof found !== "string";
    const epoch = isTable ? found.epoch : 0;
    const known = this.#table;
    const isBack = isTable && this.#restoration !== undefined && this.#isBack(found);
    if (this.#restoration !== undefined && !isBack) {
      // All have to speak of the same revision, and some may have seen only this one.
      if (this.#spoiltAt > 0) this.#spoilt("it was overwritten again", revision, epoch);
      else this.#intruder = { revision, epoch };
      return;
    }
    if (!isTable || (epoch <= known.epoch && !isBack)) {
      const refused = { event: "table-refused", epoch, known: known.epoch, revision } as const;
      if (isTable) this.#options.log.error(refused, "rejected an outdated partition map");
      this.#spoilt(isTable ? `it holds partition map ${epoch}` : found, revision, epoch);
      return;
    }
    const table = found;
    if (this.#restoration !== undefined) this.#endRestoration();
    if (isAnother(table.history, known.history)) {
      this.#options.log.error(
        { event: "platform-replaced", epoch: table.epoch },
        "this node started while the coordination store was empty: joining the restored cluster",
      );
    }
    this.#revision = revision;
    this.#replace(table);
  }

  #replace(table: Table): void {
    const previous = this.#table;
    this.#table = table;
    this.#bases.follow(table);
    // Before anyone acts on the table.
    if (undoes(table, previous)) this.#lossListener?.undone();
    for (const listener of [...this.#listeners]) listener(table, previous);
  }

  /** Written back after the loss, and not by a node that knew nothing of what was lost; or never lost. */
  #isBack(table: Table): boolean {
    const { epoch, history } = this.#table;
    const later = (table.history?.restoredFrom ?? 0) - (history?.restoredFrom ?? 0);
    if (later === 0) return this.#isRecalled && table.epoch >= epoch && !isAnother(table.history, history);
    return later > 0 && follows(table, this.#table);
  }

  #nextWriter(): string {
    return `${this.#options.writer}/${++this.#attempts}`;
  }
}

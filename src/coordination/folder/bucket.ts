/** A bucket in the coordination folder. Every call first reads the latest revision, so none is ever stale. */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { BucketMirror } from "../bucket-mirror.ts";
import type {
  Bucket,
  BucketOptions,
  Change,
  Entry,
  Watch,
  WatchHandlers,
  WriteResult,
} from "../coordination.ts";
import { requireKey, requireRevision } from "../names.ts";
import { ChangeHints } from "./change-hints.ts";
import { removeFileQuietly, syncFolder, systemCodeOf } from "./files.ts";
import { ForeignLeases } from "./foreign-leases.ts";
import { openGeneration } from "./generations.ts";
import type { Origin } from "./origin.ts";
import type { StoredEntry } from "./revision-file.ts";
import { type AppendResult, type Edit, isSnapshot, type RevisionLog } from "./revision-log.ts";
import type { Root } from "./root.ts";

/** A failed attempt means that another writer succeeded, so only extreme contention reaches this limit. */
const attemptsMax = 100;
const retryMs = 100;

/** A bucket with `leaseMs` is never synced to disk, and belongs to one origin at a time. */
export interface FolderBucketOptions extends BucketOptions {
  readonly runtime: Runtime;
  readonly origin: Origin;
  readonly name: string;
  readonly root: Root;
  readonly log: Log;
  /** Called after each read, with its error if it failed. */
  reportRead(error?: RingcacheError): void;
}

type Condition = (latest: Change | undefined) => boolean;

export class FolderBucket implements Bucket {
  readonly name: string;
  readonly #options: FolderBucketOptions;
  readonly #mirror: BucketMirror;
  readonly #hints: ChangeHints;
  #foreign: ForeignLeases;
  #revisions: RevisionLog;
  #mirroredRevision = -1;
  #isClosed = false;

  constructor(options: FolderBucketOptions) {
    const { name, root, runtime } = options;
    this.name = name;
    this.#options = options;
    this.#revisions = openGeneration(root, name, runtime);
    this.#foreign = new ForeignLeases(runtime, options.origin);
    this.#hints = new ChangeHints(runtime, () => this.#tryRefresh());
    this.#mirror = new BucketMirror({
      name,
      runtime,
      generation: this.#revisions.generation,
      catchUp: async () => {
        while (!this.#isClosed && !this.#tryRefresh()) await sleep(runtime, retryMs);
      },
      demandChanged: () => this.#hints.follow(this.#revisions, this.#mirror.demand),
    });
    this.#updateMirror();
  }

  get generation(): string {
    return this.#mirror.generation;
  }

  /**
   * Waits for the leases of nodes with a different origin to expire. Throws COORDINATION_REFUSED as soon as
   * one is renewed.
   */
  async waitForForeignLeases(): Promise<void> {
    const { root, runtime } = this.#options;
    const revisions = this.#revisions;
    const openedAt = revisions.head.revision;
    for (let held = this.#foreignLease(); held !== undefined; held = this.#foreignLease()) {
      if (held.revision > openedAt) throw this.#foreign.refusal(root.path, held);
      await sleep(runtime, retryMs);
      this.#refreshFor(revisions);
    }
  }

  async get(key: string): Promise<Entry | undefined> {
    requireKey(key);
    this.#refreshFor(this.#revisions);
    const entry = this.#revisions.entries.get(key);
    return entry?.value && { key, revision: entry.revision, value: entry.value.slice() };
  }

  async create(key: string, value: Uint8Array): Promise<WriteResult> {
    return this.#write(key, this.#editOf(key, value), (latest) => latest?.value === undefined);
  }

  async update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    requireRevision(revision);
    return this.#write(key, this.#editOf(key, value), (latest) => latest?.revision === revision);
  }

  async remove(key: string, revision: number): Promise<WriteResult> {
    requireRevision(revision);
    return this.#write(key, { key, value: undefined }, (latest) => latest?.revision === revision);
  }

  async forget(key: string, revision: number): Promise<void> {
    requireRevision(revision);
    const isRemoval: Condition = (latest) => latest?.revision === revision && latest.value === undefined;
    await this.#write(key, { forgets: key }, isRemoval);
  }

  watch(handlers: WatchHandlers): Watch {
    return this.#mirror.watch(handlers);
  }

  close(error: RingcacheError): void {
    this.#isClosed = true;
    this.#mirror.end(error);
  }

  async #write(key: string, edit: Edit, isExpected: Condition): Promise<WriteResult> {
    requireKey(key);
    const { leaseMs, root, volatileKeys = [] } = this.#options;
    const revisions = this.#revisions;
    try {
      const result = this.#compareAndSet(key, edit, isExpected);
      if (!result.written || leaseMs !== undefined || volatileKeys.includes(key)) return result;
      await syncFolder(revisions.path);
      this.#requireGeneration(revisions);
      return result;
    } catch (error) {
      throw root.translate(error);
    }
  }

  #compareAndSet(key: string, edit: Edit, isExpected: Condition): WriteResult {
    const revisions = this.#revisions;
    let outcome: AppendResult = "taken";
    for (let attempt = 0; attempt < attemptsMax && outcome === "taken"; attempt++) {
      this.#refreshFor(revisions);
      const held = this.#foreignLease();
      if (held !== undefined) throw this.#foreign.refusal(this.#options.root.path, held);
      if (!isExpected(revisions.entries.get(key))) return { written: false };
      outcome = this.#append(edit);
    }
    if (outcome !== "appended") {
      const message = `The outcome of a write to ${revisions.path} is unknown: other processes overtook this one.`;
      throw new RingcacheError("COORDINATION_TIMEOUT", message);
    }
    this.#updateMirror();
    const { revision } = revisions.head;
    if (isSnapshot(revision)) this.#cleanUp();
    return { written: true, revision };
  }

  #append(edit: Edit): AppendResult {
    const { root } = this.#options;
    const source = root.scratchPath();
    try {
      return this.#revisions.append(edit, source, this.#options.runtime);
    } catch (error) {
      if (systemCodeOf(error) !== "ENOENT") throw error;
      // The scratch folder or the log has been deleted.
      root.prepare();
      return "taken";
    } finally {
      removeFileQuietly(source);
    }
  }

  #cleanUp(): void {
    try {
      this.#revisions.cleanUp();
      this.#options.root.sweep();
    } catch {
      // The write has succeeded, and the next snapshot's writer tries again.
    }
  }

  /** Reads the latest revision for a call that was made in the generation of `revisions`. */
  #refreshFor(revisions: RevisionLog): void {
    this.#requireGeneration(revisions);
    this.#refresh();
    this.#requireGeneration(revisions);
  }

  #requireGeneration(revisions: RevisionLog): void {
    this.#mirror.requireUsable();
    if (revisions === this.#revisions) return;
    throw new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.name} has lost its data.`);
  }

  #tryRefresh(): boolean {
    try {
      this.#refresh();
      return true;
    } catch {
      // The error has been reported, and the next poll retries.
      return false;
    }
  }

  #refresh(): void {
    const { reportRead, root } = this.#options;
    try {
      if (!this.#revisions.advance()) this.#startNewGeneration();
    } catch (error) {
      const translated = root.translate(error);
      reportRead(translated);
      throw translated;
    }
    reportRead();
    this.#updateMirror();
  }

  #startNewGeneration(): void {
    const { log, name, origin, root, runtime } = this.#options;
    this.#revisions = openGeneration(root, name, runtime, this.#revisions.generation);
    this.#foreign = new ForeignLeases(runtime, origin);
    this.#mirroredRevision = -1;
    this.#mirror.reset(this.#revisions.generation);
    this.#hints.follow(this.#revisions, this.#mirror.demand);
    const message = `the bucket ${name} in ${root.path} was deleted or damaged, and restarts empty`;
    log.error({ event: "bucket-lost", bucket: name }, message);
  }

  #updateMirror(): void {
    const { entries, head } = this.#revisions;
    if (head.revision === this.#mirroredRevision) return;
    for (const { key, value, revision } of entries.values()) {
      if (revision > this.#mirroredRevision) this.#mirror.apply({ key, value, revision });
    }
    this.#mirror.retain((key) => entries.has(key));
    this.#mirroredRevision = head.revision;
  }

  #foreignLease(): StoredEntry | undefined {
    return this.#foreign.latest(this.#revisions.entries.values());
  }

  #editOf(key: string, value: Uint8Array): Edit {
    const { leaseMs: durationMs, origin, runtime } = this.#options;
    const lease =
      durationMs === undefined ? {} : { lease: { origin, renewedAtMs: runtime.wallMs(), durationMs } };
    return { key, value: new Uint8Array(value), ...lease };
  }
}

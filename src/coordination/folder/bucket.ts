/** A bucket in the coordination folder. Every call first reads the latest revision, so none is ever stale. */
import { RingcacheError } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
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
import { openGeneration } from "./generations.ts";
import { foreignOriginError, isSameOrigin } from "./origin.ts";
import { type AppendResult, type Edit, isSnapshot, type RevisionLog, type Writer } from "./revision-log.ts";
import type { Root } from "./root.ts";

/** A failed attempt means that another writer succeeded, so this many take extreme contention. */
const attemptsMax = 100;
const retryMs = 100;
/** Heartbeats older than this are over, even if the writer's clock differs from this machine's. */
const clockSkewMsMax = 60_000;

/** A bucket with `leaseMs` is never synced to disk, and belongs to one origin at a time. */
export interface FolderBucketOptions extends Writer, BucketOptions {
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
  #revisions: RevisionLog;
  #mirroredRevision = -1;
  /** The last revision of another origin whose nodes have stopped. */
  #inheritedId = "";
  #isClosed = false;

  constructor(options: FolderBucketOptions) {
    const { name, root, runtime } = options;
    this.name = name;
    this.#options = options;
    this.#revisions = openGeneration(root, name, options);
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

  /** Waits out the lease of nodes that last wrote from another origin. Throws COORDINATION_REFUSED if they still run. */
  async inherit(): Promise<void> {
    const { leaseMs = 0, runtime } = this.#options;
    const { id, writtenAtMs } = this.#revisions.head;
    this.#inheritedId = id;
    if (runtime.wallMs() - writtenAtMs > leaseMs + clockSkewMsMax) return;
    const untilMs = runtime.monotonicMs() + leaseMs;
    while (this.#isForeign && runtime.monotonicMs() < untilMs) {
      await sleep(runtime, retryMs);
      this.#refreshFor(this.#revisions);
      this.#requireOwnOrigin();
    }
  }

  async get(key: string): Promise<Entry | undefined> {
    requireKey(key);
    this.#refreshFor(this.#revisions);
    const entry = this.#revisions.entries.get(key);
    return entry?.value && { key, revision: entry.revision, value: entry.value.slice() };
  }

  async create(key: string, value: Uint8Array): Promise<WriteResult> {
    return this.#write(key, { key, value: new Uint8Array(value) }, (latest) => latest?.value === undefined);
  }

  async update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    requireRevision(revision);
    return this.#write(key, { key, value: new Uint8Array(value) }, (latest) => latest?.revision === revision);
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
      this.#requireOwnOrigin();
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
      return this.#revisions.append(edit, source, this.#options);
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
      // It has been reported, and the next poll tries again.
      return false;
    }
  }

  #refresh(): void {
    const { reportRead, root } = this.#options;
    try {
      if (!this.#revisions.advance()) this.#startOver();
    } catch (error) {
      const translated = root.translate(error);
      reportRead(translated);
      throw translated;
    }
    reportRead();
    this.#updateMirror();
  }

  #startOver(): void {
    const { log, name, root } = this.#options;
    this.#revisions = openGeneration(root, name, this.#options, this.#revisions.generation);
    this.#mirroredRevision = -1;
    this.#mirror.reset(this.#revisions.generation);
    this.#hints.follow(this.#revisions, this.#mirror.demand);
    const message = `the bucket ${name} in ${root.path} was deleted or damaged, and restarts empty`;
    log.error({ event: "bucket-lost", bucket: name }, message);
  }

  #updateMirror(): void {
    const { entries, head } = this.#revisions;
    if (head.revision === this.#mirroredRevision) return;
    for (const entry of entries.values())
      if (entry.revision > this.#mirroredRevision) this.#mirror.apply(entry);
    this.#mirror.retain((key) => entries.has(key));
    this.#mirroredRevision = head.revision;
  }

  /** Whether the latest heartbeats come from where this process can't connect to. */
  get #isForeign(): boolean {
    const { leaseMs, origin } = this.#options;
    const { entries, head } = this.#revisions;
    if (leaseMs === undefined || isSameOrigin(head.origin, origin)) return false;
    return [...entries.values()].some(({ value }) => value !== undefined);
  }

  #requireOwnOrigin(): void {
    const { head } = this.#revisions;
    if (!this.#isForeign || head.id === this.#inheritedId) return;
    throw foreignOriginError(this.#options.root.path, this.#options.origin, head.origin);
  }
}

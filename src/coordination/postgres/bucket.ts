/** A bucket in PostgreSQL. Every statement names the generation, so none takes effect after the bucket lost data. */
import { RingcacheError } from "../../base/errors.ts";
import { BucketMirror } from "../bucket-mirror.ts";
import type { Bucket, BucketOptions, Entry, Watch, WatchHandlers, WriteResult } from "../coordination.ts";
import { requireKey, requireRevision } from "../names.ts";
import type { BucketPoller, Follower } from "./bucket-poller.ts";
import type { PostgresConnection } from "./connection.ts";
import { noChanges, type ReadRequest, readBuckets, type Snapshot } from "./read.ts";
import type { Session } from "./session.ts";

/** How often all keys are read, to drop purged tombstones from the mirror. */
const fullReadEveryMs = 600_000;

export class PostgresBucket implements Bucket, Follower {
  readonly name: string;
  readonly leaseMs: number | undefined;
  readonly #isRenewal: BucketOptions["isRenewal"];
  readonly #connection: PostgresConnection;
  readonly #poller: BucketPoller;
  readonly #mirror: BucketMirror;
  /** Ahead of the mirror's generation until the watches have been notified of a data loss. */
  #generation: string;
  /** {@link #generation} has ended, and the next one is not open yet. */
  #isLost = false;
  /** The highest revision seen in this generation. A lower counter in the database proves that data was lost. */
  #seen = 0;
  /** The mirror has all changes up to this revision. */
  #mirrored = 0;
  #announced = 0;
  #fullReadAtMs = 0;
  #lastWrite: Entry | undefined;

  static async open(
    name: string,
    options: BucketOptions,
    connection: PostgresConnection,
    poller: BucketPoller,
  ): Promise<PostgresBucket> {
    const generation = await connection.run((session) => openGeneration(connection, session, name, ""));
    return new PostgresBucket(name, generation, options, connection, poller);
  }

  private constructor(
    name: string,
    generation: string,
    options: BucketOptions,
    connection: PostgresConnection,
    poller: BucketPoller,
  ) {
    this.name = name;
    this.leaseMs = options.leaseMs;
    this.#isRenewal = options.isRenewal;
    this.#generation = generation;
    this.#connection = connection;
    this.#poller = poller;
    this.#mirror = new BucketMirror({
      name,
      generation,
      runtime: connection.runtime,
      catchUp: () => poller.refresh(),
      demandChanged: () => this.#demandChanged(),
    });
  }

  get generation(): string {
    return this.#isLost ? "" : this.#mirror.generation;
  }

  get wantsChanges(): boolean {
    return this.#mirror.demand === "changes";
  }

  async get(key: string): Promise<Entry | undefined> {
    requireKey(key);
    const { changes } = await this.#inGeneration(async (session) => {
      const [snapshot] = await readBuckets(session, [this.#request(noChanges)], key);
      this.#seen = snapshot?.revision ?? this.#seen;
      return snapshot;
    });
    const [change] = changes;
    return change?.value === undefined ? undefined : { key, value: change.value, revision: change.revision };
  }

  create(key: string, value: Uint8Array): Promise<WriteResult> {
    return this.#write(key, Buffer.from(value));
  }

  update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    return this.#write(key, Buffer.from(value), revision);
  }

  remove(key: string, revision: number): Promise<WriteResult> {
    return this.#write(key, null, revision);
  }

  async forget(key: string, revision: number): Promise<void> {
    requireKey(key);
    requireRevision(revision);
    await this.#inGeneration(({ client, statements }) =>
      client.query(statements.forget, [this.name, this.#generation, key, revision]),
    );
  }

  watch(handlers: WatchHandlers): Watch {
    return this.#mirror.watch(handlers);
  }

  end(error: Error): void {
    this.#mirror.end(error);
  }

  async nextRead(session: Session): Promise<ReadRequest> {
    if (this.#isLost) await this.#reopen(session);
    if (!this.wantsChanges) return this.#request(noChanges);
    return this.#request(this.#connection.runtime.monotonicMs() < this.#fullReadAtMs ? this.#mirrored : 0);
  }

  absorb({ since }: ReadRequest, snapshot: Snapshot | undefined): void {
    if (snapshot === undefined) {
      this.#isLost = true;
      return;
    }
    this.#seen = snapshot.revision;
    // The watches may have been paused or replaced during the read.
    if (!this.wantsChanges || since > this.#mirrored) return;
    if (since === 0) {
      const keys = new Set(snapshot.changes.map(({ key }) => key));
      this.#mirror.retain((key) => keys.has(key));
      this.#fullReadAtMs = this.#connection.runtime.monotonicMs() + fullReadEveryMs;
    }
    for (const change of snapshot.changes) this.#mirror.apply(change);
    this.#mirrored = snapshot.revision;
    if (snapshot.announced !== this.#announced) this.#poller.expectChanges();
    this.#announced = snapshot.announced;
  }

  /** Creates the key if `expected` is undefined, and removes it if `value` is null. */
  async #write(key: string, value: Buffer | null, expected?: number): Promise<WriteResult> {
    requireKey(key);
    if (expected !== undefined) requireRevision(expected);
    const last = this.#lastWrite;
    const followsLast = value !== null && last?.key === key && last.revision === expected;
    const isRenewal = followsLast && this.#isRenewal?.(last.value, value) === true;
    const result = await this.#inGeneration(
      async ({ client, statements }): Promise<WriteResult | undefined> => {
        const values = [this.name, this.#generation, this.#seen, !isRenewal, key, value];
        const [row] = await (expected === undefined
          ? client.query(statements.create, values)
          : client.query(statements.update, [...values, expected]));
        if (row === undefined) return undefined;
        this.#seen = Number(row.revision);
        return row.written === "t" ? { written: true, revision: this.#seen } : { written: false };
      },
    );
    if (!result.written) this.#poller.hint(this.name);
    else if (value !== null) this.#lastWrite = { key, value, revision: result.revision };
    if (!isRenewal) this.#poller.expectChanges();
    return result;
  }

  /**
   * Runs `work` only in the generation that was current at the call. `work` returns undefined if it finds
   * that this generation has ended.
   */
  #inGeneration<T>(work: (session: Session) => Promise<T | undefined>): Promise<T> {
    this.#mirror.requireUsable();
    const generation = this.#generation;
    return this.#connection.run(async (session) => {
      if (generation === this.#generation) {
        const result = this.#isLost ? undefined : await work(session);
        if (result !== undefined) return result;
        this.#isLost = true;
        await this.#reopen(session);
        this.#poller.hint();
      }
      throw new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.name} has lost its data.`);
    });
  }

  async #reopen(session: Session): Promise<void> {
    this.#generation = await openGeneration(this.#connection, session, this.name, this.#generation);
    this.#isLost = false;
    this.#seen = 0;
    this.#mirrored = 0;
    this.#lastWrite = undefined;
    this.#mirror.reset(this.#generation);
    this.#poller.onLoss();
  }

  #request(since: number): ReadRequest {
    return { bucket: this.name, generation: this.#generation, seen: this.#seen, since };
  }

  #demandChanged(): void {
    const isWatched = this.#mirror.demand !== "none";
    this.#poller.follow(this, isWatched);
    if (isWatched) return;
    // A later watch must not be given values that went stale meanwhile.
    this.#mirror.retain(() => false);
    this.#mirrored = 0;
  }
}

/** Returns the bucket's generation. Starts a new one if there is none, or if the stored one is still `lost`. */
async function openGeneration(
  { runtime }: PostgresConnection,
  { client, statements }: Session,
  name: string,
  lost: string,
): Promise<string> {
  const [head] = await client.query(statements.open, [name, runtime.randomBytes(8).toString("hex"), lost]);
  return head!.generation!;
}

/**
 * Keeps the watched buckets of a connection up to date. It reads them all with one statement: after a notification, and
 * on a timer. Renewals send no notification, so an idle node's statement rate doesn't grow with the cluster.
 */
import { type Timer, untilNext } from "../../base/runtime.ts";
import type { PostgresConnection } from "./connection.ts";
import { type ReadRequest, readBuckets, type Snapshot } from "./read.ts";
import type { Session } from "./session.ts";

/** A watched bucket. */
export interface Follower {
  readonly name: string;
  /** As `BucketOptions.leaseMs`. */
  readonly leaseMs: number | undefined;
  /** Some watch is not paused. */
  readonly wantsChanges: boolean;
  /** Opens the next generation first, if the known one has ended. */
  nextRead(session: Session): Promise<ReadRequest>;
  /** `snapshot` is undefined if the generation has ended. */
  absorb(request: ReadRequest, snapshot: Snapshot | undefined): void;
}

/** Two thirds of the default heartbeat. In a large cluster, a renewal must reach its writer within one heartbeat. */
const pollMsMax = 2_000 / 3;
const pollsPerLease = 4.5;
/** Without notifications, polling speeds up after a change, because a join or a handover takes several in a row. */
const busyPollMs = 40;
const busyForMs = 1_500;

export class BucketPoller {
  /** The error of the last read. Empty if it succeeded. */
  problem = "";
  /** A bucket has begun a new generation. */
  onLoss: () => void = () => {};
  readonly #connection: PostgresConnection;
  readonly #followers = new Set<Follower>();
  /** Callers of {@link refresh} whose read has not been sent. */
  #waiting: (() => void)[] = [];
  #isReading = false;
  #isStale = false;
  #timer: Timer | undefined;
  #busyUntilMs = Number.NEGATIVE_INFINITY;

  constructor(connection: PostgresConnection) {
    this.#connection = connection;
    connection.onStatus((status) => {
      if (status === "connected") this.#readSoon();
      else this.#timer?.cancel();
    });
  }

  follow(follower: Follower, isWatched: boolean): void {
    if (isWatched) this.#followers.add(follower);
    else this.#followers.delete(follower);
  }

  /** Resolves after a read that began after this call. Never rejects. */
  refresh(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#readSoon();
    });
  }

  /** Triggers a read because the bucket has probably changed. Without a name, applies to all buckets. */
  hint(bucket?: string): void {
    const isWanted = ({ name, wantsChanges }: Follower): boolean => wantsChanges && name === (bucket ?? name);
    if ([...this.#followers].some(isWanted)) this.#readSoon();
  }

  /** Something other than a renewal was written, so more is likely to follow. */
  expectChanges(): void {
    this.#busyUntilMs = this.#connection.runtime.monotonicMs() + busyForMs;
    if (!this.#isReading) this.#schedule();
  }

  #readSoon(): void {
    this.#isStale = true;
    if (!this.#isReading && this.#connection.status === "connected") void this.#readWhileStale();
  }

  async #readWhileStale(): Promise<void> {
    this.#isReading = true;
    this.#timer?.cancel();
    try {
      while (this.#isStale) await this.#connection.run((session) => this.#read(session));
      this.problem = "";
    } catch (error) {
      this.problem = (error as Error).message;
    }
    this.#isReading = false;
    this.#schedule();
  }

  async #read(session: Session): Promise<void> {
    this.#isStale = false;
    const waitingCount = this.#waiting.length;
    const followers = [...this.#followers];
    const requests: ReadRequest[] = [];
    for (const follower of followers) requests.push(await follower.nextRead(session));
    const snapshots = followers.length === 0 ? [] : await readBuckets(session, requests);
    for (const [index, follower] of followers.entries()) follower.absorb(requests[index]!, snapshots[index]);
    if (snapshots.includes(undefined)) this.#isStale = true;
    else for (const resolve of this.#waiting.splice(0, waitingCount)) resolve();
  }

  #schedule(): void {
    const { runtime, session } = this.#connection;
    this.#timer?.cancel();
    if (session === undefined || this.#followers.size === 0) return;
    let everyMs = pollMsMax;
    for (const { leaseMs = Number.POSITIVE_INFINITY } of this.#followers)
      everyMs = Math.min(everyMs, leaseMs / pollsPerLease);
    const isBusy = session.isPooled && this.problem === "" && runtime.monotonicMs() < this.#busyUntilMs;
    this.#timer = runtime.after(untilNext(runtime, isBusy ? busyPollMs : everyMs), () => this.#readSoon());
  }
}

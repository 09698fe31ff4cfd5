/**
 * Elects the coordinator: the holder of the `coordinator` key in the ring bucket, taken by compare-and-set.
 * Two nodes that both believe they hold it are harmless, because publishing a map and marking a member dead
 * are compare-and-sets too. The key only prevents duplicate work.
 */

import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Bucket, Watch } from "../../coordination/coordination.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { clockDriftMax } from "../membership/clocks.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import type { Member } from "../partition-map/partition-map.ts";

export const coordinatorKey = "coordinator";
const longTermLeases = 8;

export interface LeaderElectionOptions {
  readonly bucket: Bucket;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly leaseMs: number;
  readonly membership: Membership;
  readonly mapStore: Pick<MapStore, "map">;
  /** Reports the outcome of each claim: an error, or none if the store answered. */
  stored(error?: unknown): void;
  /** Whether the holder's process is known to be dead. */
  isProvenDead(holder: PeerIdentity): boolean;
  /** Tries to declare the member dead if its lease has expired, its crash is proven, or its record seems to be gone. */
  markIfDead(member: Member): Promise<void>;
  /** Whether this node should leave the key to a better candidate. */
  hasBetterCandidate(): boolean;
  /** Called when the coordinator key appears to be free, or the store has lost it. */
  vacant(): void;
  /** Called when this node has become the coordinator. */
  taken(): void;
}

export class LeaderElection {
  readonly #options: LeaderElectionOptions;
  #holder: PeerIdentity | undefined;
  #holderSeenAtMs = 0;
  #revision = 0;
  #renewedAtMs = Number.NEGATIVE_INFINITY;
  #beats = 0;
  #watch: Watch | undefined;
  #claiming = false;

  constructor(options: LeaderElectionOptions) {
    this.#options = options;
  }

  get holder(): PeerIdentity | undefined {
    return this.#holder;
  }

  get #isMine(): boolean {
    return this.#holder?.incarnation === this.#options.membership.self.incarnation;
  }

  get isHeld(): boolean {
    const { membership, runtime } = this.#options;
    return this.#isMine && membership.leaseHolds && runtime.monotonicMs() - this.#renewedAtMs < this.#termMs;
  }

  /** How long the key is held without renewal. This can be long because the holder's member record shows whether it is alive. */
  get #termMs(): number {
    return longTermLeases * this.#options.leaseMs;
  }

  /** Starts watching the key, and resolves once its current value is known. */
  startWatch(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#options.bucket.watch({
        change: ({ key, value, revision }) => {
          if (key === coordinatorKey) this.#observe(value, revision);
        },
        current: resolve,
        lost: () => this.#onStoreLoss(),
        ended: reject,
      });
    });
  }

  /** Renews the key, or takes it if it is free. */
  async claim(): Promise<void> {
    if (this.#claiming) return;
    this.#claiming = true;
    try {
      await this.#markHolderDead();
      await this.#acquireOrRenew();
    } finally {
      this.#claiming = false;
    }
  }

  /** Releases the key, so that another member can take it immediately. */
  async resign(): Promise<void> {
    const { bucket, log } = this.#options;
    if (!this.#isMine || this.#revision === 0) return;
    try {
      await bucket.remove(coordinatorKey, this.#revision);
    } catch (error) {
      log.warn(
        { event: "resign-unanswered", error: messageOf(error) },
        "the coordination store did not confirm the coordinator's resignation",
      );
    }
  }

  stop(): void {
    this.#watch?.stop();
  }

  /** The store has lost the key. Its holder claims it again, and the other members allow time for that. */
  #onStoreLoss(): void {
    const nowMs = this.#options.runtime.monotonicMs();
    this.#revision = 0;
    this.#holderSeenAtMs = nowMs;
    this.#renewedAtMs = Math.min(this.#renewedAtMs, nowMs - this.#termMs / 4);
    this.#options.vacant();
  }

  #observe(value: Uint8Array | undefined, revision: number): void {
    if (revision <= this.#revision) return;
    this.#revision = revision;
    this.#holderSeenAtMs = this.#options.runtime.monotonicMs();
    this.#holder = value === undefined ? undefined : decodeHolder(value);
    if (this.#holder === undefined) this.#options.vacant();
  }

  /**
   * Tries to mark a silent holder dead. If that fails, the holder is alive and this node has merely seen its
   * renewals late.
   */
  async #markHolderDead(): Promise<void> {
    const { markIfDead, membership } = this.#options;
    const holder = this.#holder?.incarnation;
    const member = membership.living().find(({ incarnation }) => incarnation === holder);
    if (member !== undefined && !this.#isMine) await markIfDead(member);
  }

  get #isFree(): boolean {
    const { isProvenDead, membership, runtime } = this.#options;
    const holder = this.#holder;
    const isSilent = runtime.monotonicMs() - this.#holderSeenAtMs >= this.#termMs * (1 + clockDriftMax);
    return (
      holder === undefined ||
      isSilent ||
      isProvenDead(holder) ||
      membership.isGone(holder) ||
      membership.seemsGone(holder)
    );
  }

  async #acquireOrRenew(): Promise<void> {
    const { bucket, hasBetterCandidate, log, membership, runtime, stored, taken } = this.#options;
    const { id, incarnation } = membership.self;
    const nowMs = runtime.monotonicMs();
    const wasMine = this.#isMine;
    if (wasMine && nowMs - this.#renewedAtMs < this.#termMs / 4) return;
    if (!wasMine && (!this.#isFree || hasBetterCandidate())) {
      stored();
      return;
    }
    try {
      const value = Buffer.from(JSON.stringify({ id, incarnation, beat: ++this.#beats }));
      const isNew = this.#revision === 0 || this.#holder === undefined;
      const result = isNew
        ? await bucket.create(coordinatorKey, value)
        : await bucket.update(coordinatorKey, value, this.#revision);
      stored();
      if (!result.written) return;
      this.#renewedAtMs = nowMs;
      this.#observe(value, result.revision);
      if (wasMine) return;
      log.info({ event: "coordinator" }, "this node is now the coordinator");
      taken();
    } catch (error) {
      stored(error);
      log.debug(
        { event: "coordinator-claim-unanswered", error: messageOf(error) },
        "the coordination store did not answer the coordinator claim",
      );
    }
  }
}

/** An unreadable value counts as an unknown holder, and is overwritten if it isn't renewed. */
function decodeHolder(value: Uint8Array): PeerIdentity {
  try {
    const { id, incarnation } = JSON.parse(Buffer.from(value).toString("utf8")) as Partial<PeerIdentity>;
    return { id: String(id), incarnation: String(incarnation) };
  } catch {
    return { id: "", incarnation: "" };
  }
}

/**
 * Decides whether this node may serve, and brings it back as a new incarnation after it was declared dead. A lease is
 * checked in the very tick that relies on it, because event loops stall.
 */

import { backoff } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { formatAddress } from "../../net/addresses.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Membership } from "../membership/membership.ts";
import { presenceNameOf } from "./crash-detector.ts";
import type { Isolation } from "./isolation.ts";
import type { PeerHeartbeats } from "./peer-heartbeats.ts";

/** How often a fenced node checks whether it can reach the others. */
const rejoinPollMs = 100;
const rejoinRetryMs = 1_000;
/** A node that is fenced again within this time waits before it rejoins, twice as long each time. */
const repeatWindowMs = 60_000;
const rejoinPauseMs = backoff({ firstMs: 1_000, maxMs: 16_000 });

export interface FencingOptions {
  readonly config: Pick<NodeConfig, "platform">;
  readonly coordination: Pick<Coordination, "answerAs">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly membership: Membership;
  readonly heartbeats: Pick<PeerHeartbeats, "holdsPeerLease" | "revoke">;
  readonly isolation: Pick<Isolation, "mayRejoin">;
  /** See `HeldPartitions.grantors`. */
  readonly held: { grantors(partition: number): readonly PeerIdentity[] };
}

export class Fencing {
  readonly #options: FencingOptions;
  /** Stops answering presence requests for this incarnation. */
  #stopAnswering: () => void = () => {};
  #fencedAtMs = Number.NEGATIVE_INFINITY;
  #pauseMs = 0;
  #repeats = 0;

  constructor(options: FencingOptions) {
    this.#options = options;
    this.#answerAs(options.membership.self);
  }

  /** Whether it is certain, for the current tick, that no other node serves this partition, which this node owns. */
  mayServe(partition: number): boolean {
    if (this.#options.membership.leaseHolds) return true;
    const grantors = this.#options.held.grantors(partition);
    return (
      grantors.length > 0 && grantors.every((grantor) => this.#options.heartbeats.holdsPeerLease(grantor))
    );
  }

  /** Stops answering presence probes and voids the held peer leases, because this incarnation was declared dead. */
  fence(): void {
    this.#stopAnswering();
    this.#options.heartbeats.revoke();
  }

  /** Rejoins after fencing, once this node can reach the others. Retries while `isWanted` returns true. */
  async rejoin(incarnation: string, isWanted: () => boolean): Promise<void> {
    const { log, runtime } = this.#options;
    this.#answerAs({ id: this.#options.membership.self.id, incarnation });
    await this.#backOffIfRepeated();
    while (isWanted()) {
      if (!this.#options.isolation.mayRejoin()) {
        await sleep(runtime, rejoinPollMs);
        continue;
      }
      try {
        await this.#options.membership.rejoin(incarnation);
        return;
      } catch (error) {
        log.warn({ event: "rejoin-failed", error: messageOf(error) }, "rejoining failed, retrying");
        await sleep(runtime, rejoinRetryMs);
      }
    }
  }

  stop(): void {
    this.#stopAnswering();
  }

  /**
   * Backs off after repeated fencing. A persistent cause would fence this node again immediately, and move
   * partitions each time.
   */
  async #backOffIfRepeated(): Promise<void> {
    const { log, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    const isRepeated = nowMs - this.#fencedAtMs < repeatWindowMs + this.#pauseMs;
    this.#fencedAtMs = nowMs;
    if (!isRepeated) this.#repeats = 0;
    this.#pauseMs = isRepeated ? rejoinPauseMs(this.#repeats++) : 0;
    if (!isRepeated) return;
    const { self } = this.#options.membership;
    const address = formatAddress(self);
    const members = this.#options.membership
      .reports()
      .filter(({ unreachable }) => unreachable.includes(self.id));
    const found =
      members.length === 0
        ? "no member reports it unreachable"
        : `${members.map((member) => member.id).join(", ")} can't reach it`;
    log.error(
      { event: "fenced-again", address, waitMs: this.#pauseMs },
      `this node was declared dead again: ${found} at ${address}; rejoining in ${this.#pauseMs} ms`,
    );
    // A node that is leaving has little time left for its handover, and takes no partitions from the others.
    const untilMs = nowMs + this.#pauseMs;
    while (runtime.monotonicMs() < untilMs && !this.#options.membership.self.leaving)
      await sleep(runtime, rejoinPollMs);
  }

  #answerAs(identity: PeerIdentity): void {
    const { config, coordination } = this.#options;
    this.#stopAnswering();
    this.#stopAnswering = coordination.answerAs(presenceNameOf(config.platform, identity));
  }
}

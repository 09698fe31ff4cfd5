/**
 * Treats a stalled disk as failed, so that other nodes serve its partitions. If most disks stall together,
 * the cause is shared and no node could take over: abandoning them all would turn an outage into data loss.
 */
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Persistence } from "./persistence.ts";

const method = "cache.diskState";
const askTimeoutMs = 1_000;
export const defaultDiskTimeoutMs = 10_000;
/** A stall is reported after this long at the latest. By then, writes are missing the default deadline. */
const reportedMsMax = 5_000;

export interface StallGuardOptions {
  readonly ring: Ring;
  readonly log: Log;
  readonly persistence: Persistence | undefined;
  readonly timeoutMs: number;
}

export class StallGuard {
  readonly #options: StallGuardOptions;
  #loggedAtMs = Number.POSITIVE_INFINITY;
  #isAsking = false;

  constructor(options: StallGuardOptions) {
    this.#options = options;
    const { persistence, ring } = options;
    ring.handle(method, () => ({
      isSound: persistence === undefined || (persistence.isOn && persistence.stalledMs === 0),
    }));
    persistence?.on("stalled", () => this.#stalled(persistence));
  }

  /** How long the disk has stalled; 0 if that is too short to report. */
  get reportedMs(): number {
    const { persistence, timeoutMs } = this.#options;
    const stalledMs = persistence?.stalledMs ?? 0;
    return stalledMs >= Math.min(timeoutMs / 2, reportedMsMax) ? stalledMs : 0;
  }

  #stalled(persistence: Persistence): void {
    const { log, timeoutMs } = this.#options;
    const stalledMs = this.reportedMs;
    if (stalledMs === 0) return;
    // Log once per stall: `stalledMs` restarts from zero with each one.
    if (stalledMs <= this.#loggedAtMs) {
      this.#loggedAtMs = stalledMs;
      log.error(
        { event: "disk-stalled", stalledMs },
        `the disk has not completed a write or sync for ${stalledMs} ms`,
      );
    }
    if (stalledMs >= timeoutMs && !this.#isAsking) void this.#stepAside(persistence, stalledMs);
  }

  async #stepAside(persistence: Persistence, stalledMs: number): Promise<void> {
    this.#isAsking = true;
    const canTakeOver = await this.#othersCanTakeOver();
    this.#isAsking = false;
    if (canTakeOver && persistence.stalledMs > 0)
      persistence.fail(new Error(`a write or sync has not completed for ${stalledMs} ms`));
  }

  /** Whether at least half of the members have healthy disks, and the coordination store can record the change. */
  async #othersCanTakeOver(): Promise<boolean> {
    const { ring } = this.#options;
    const members = livingMembers(ring.map);
    const others = members.filter(({ id, leaving }) => id !== ring.nodeId && !leaving);
    const answers = await Promise.all(
      others.map(({ id }) =>
        ring.call<{ isSound: boolean }>(id, method, undefined, askTimeoutMs).then(
          ({ isSound }) => isSound,
          () => false,
        ),
      ),
    );
    return ring.isMember && 2 * answers.filter(Boolean).length >= members.length;
  }
}

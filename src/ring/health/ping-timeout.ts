/**
 * The time after which a ping counts as failed. It grows while several members answer late, because a failed ping starts a test
 * of all links, and that load would sustain an overload. See also Dadgar et al., "Lifeguard: Local Health Awareness for More
 * Accurate Failure Detection", 2018. Safety doesn't depend on this timeout.
 */

/** With fewer late members, the cause is likely to be theirs. */
const lateMembersMin = 3;
/** Relative to the late members' round trips. */
const timeoutFactor = 3;
/** For how many leases a late answer counts. */
const memoryLeases = 3;

export class PingTimeout {
  ms: number;
  readonly #leaseMs: number;
  readonly #msMin: number;
  /** The latest late answer, by member ID. */
  readonly #late = new Map<string, { readonly atMs: number; readonly tookMs: number }>();

  constructor(leaseMs: number) {
    this.#leaseMs = leaseMs;
    this.#msMin = leaseMs / 4;
    this.ms = this.#msMin;
  }

  get isRaised(): boolean {
    return this.ms > this.#msMin;
  }

  answered(id: string, sentAtMs: number, atMs: number): void {
    const tookMs = atMs - sentAtMs;
    if (tookMs >= this.#msMin / 2) this.#late.set(id, { atMs, tookMs });
  }

  update(nowMs: number): void {
    for (const [id, { atMs }] of this.#late)
      if (nowMs - atMs > memoryLeases * this.#leaseMs) this.#late.delete(id);
    const slowestFirst = [...this.#late.values()].map(({ tookMs }) => tookMs).sort((a, b) => b - a);
    const ms = timeoutFactor * (slowestFirst[lateMembersMin - 1] ?? 0);
    this.ms = Math.min(Math.max(ms, this.#msMin), 2 * this.#leaseMs);
  }
}

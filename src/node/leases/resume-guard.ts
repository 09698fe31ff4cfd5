/**
 * Notices that the machine has been suspended. Its monotonic clock stood still meanwhile, so leases that have expired
 * seem to last. The only sign is that the wall clock has jumped ahead, which not all hypervisors arrange at once.
 */
import type { Runtime } from "../../base/runtime.ts";
import { driftFactor, readLeaseMs } from "../protocol/leases.ts";

/** Reading the wall clock for every hit would slow hits down. */
const checkEveryMs = 1;
/** The smallest clock jump that counts as a resume. Exceeds the resolution of any wall clock. */
const jumpMsMin = 50;

export class ResumeGuard {
  readonly #runtime: Runtime;
  readonly #leaseMs: number;
  #checkAtMs = Number.NEGATIVE_INFINITY;
  #trustsFromMs = Number.NEGATIVE_INFINITY;
  /** The wall clock's lead over the monotonic clock at the last check, or a little more. */
  #leadMs = Number.POSITIVE_INFINITY;

  constructor(runtime: Runtime, leaseMs: number = readLeaseMs) {
    this.#leaseMs = leaseMs;
    this.#runtime = runtime;
    this.#check();
  }

  /** False after a resume, until all earlier leases have run out. */
  trustsLeases(nowMs: number): boolean {
    if (nowMs >= this.#checkAtMs) this.#check();
    return nowMs >= this.#trustsFromMs;
  }

  #check(): void {
    const runtime = this.#runtime;
    // Two readings keep a pause of this thread from looking like a jump.
    const beforeMs = runtime.monotonicMs();
    const wallMs = runtime.wallMs();
    const afterMs = runtime.monotonicMs();
    const driftMs = (afterMs - this.#checkAtMs) * (driftFactor - 1);
    if (wallMs - afterMs > this.#leadMs + jumpMsMin + driftMs) this.#trustsFromMs = afterMs + this.#leaseMs;
    this.#leadMs = wallMs - beforeMs;
    this.#checkAtMs = afterMs + checkEveryMs;
  }
}

/**
 * Tells an outage from a failover, so that loads stop waiting for a cluster that is down.
 *
 * Counting failures would trip on every failover of a busy cluster. Instead, a slow request starts background probes.
 * In a failover some member stays reachable, and all probes are answered within the request deadline. The first answer
 * closes a circuit again, so no application call serves as a trial.
 */

import { type Outcome, RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { atomicBatchOf, Code, everyPartition, operation } from "../../engine/keyspace/operation.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { NodeHandle } from "../node/node-handle.ts";

const slowMsMax = 250;
const checksPerSlowMs = 2;
const outageMsMax = 1_000;
const sampledPartitionsMax = 64;
const probeRetryMs = 50;
const unavailableCodes: ReadonlySet<string> = new Set([
  "DEADLINE_EXCEEDED",
  "OVERLOADED",
  "LINK_LOST",
  "NOT_READY",
]);

export function isUnavailable(error: unknown): error is RingcacheError {
  return error instanceof RingcacheError && unavailableCodes.has(error.code);
}

/** A key, the number of a partition, or `everyPartition`. */
type Target = Buffer | number;

interface Guarded {
  readonly key: Target;
  readonly outcome: Outcome;
  reject(error: unknown): void;
  /** The count of answers when it began. */
  readonly answers: number;
  /** For how long it has counted as slow. Negative until then. */
  slowForMs: number;
}

export class CircuitBreaker {
  /** The request duration after which probing starts. */
  readonly #slowMs: number;
  /** All circuits open when no probe at all is answered for this long and no member is reachable. */
  readonly #clusterOutageMs: number;
  /** One partition's circuit opens after this long: just before the slow request reaches its deadline. */
  readonly #partitionOutageMs: number;
  readonly #handle: NodeHandle;
  readonly #runtime: Runtime;
  /** When each unanswered probe began, by partition. */
  readonly #probes = new Map<number, number>();
  readonly #guarded = new Set<Guarded>();
  #check: Timer | undefined;
  /** Counts the answers to guarded requests and probes. */
  #answers = 0;
  #sampledAtMs = Number.NEGATIVE_INFINITY;
  /** No probe has been answered since the last sample began. */
  #isSilent = false;
  /** No member has accepted a connection since the last sample began. */
  #areMembersDown = false;

  constructor(handle: NodeHandle) {
    const { requestDeadlineMs, runtime } = handle;
    this.#handle = handle;
    this.#runtime = runtime;
    this.#slowMs = Math.min(slowMsMax, requestDeadlineMs / 4);
    this.#partitionOutageMs = requestDeadlineMs - 2 * this.#slowMs;
    this.#clusterOutageMs = Math.min(outageMsMax, this.#partitionOutageMs);
  }

  /** Whether some partition may be unavailable. */
  get isProbing(): boolean {
    return this.#probes.size > 0 || this.#handle.joining !== undefined;
  }

  isOpen(key: Target): boolean {
    if (!this.isProbing) return false;
    if (!this.#seemsOpen(key)) return false;
    // Answers may have arrived while the event loop was blocked.
    this.#handle.poll();
    return this.#seemsOpen(key);
  }

  #seemsOpen(key: Target): boolean {
    if (this.#handle.joining !== undefined) return this.#handle.joining.status.isOverdue;
    const nowMs = this.#runtime.monotonicMs();
    const silenceMsMax = this.#areMembersDown ? this.#clusterOutageMs : this.#partitionOutageMs;
    if (this.#isSilent && nowMs - this.#sampledAtMs >= silenceMsMax) return true;
    const sinceMs =
      key === everyPartition
        ? this.#probes.values().reduce((a, b) => Math.min(a, b), nowMs)
        : this.#probes.get(this.#partitionOf(key));
    return sinceMs !== undefined && nowMs - sinceMs >= this.#partitionOutageMs;
  }

  /** Calls `send` unless the circuit is open, and {@link guard}s its request. */
  call<T>(key: Target, outcome: Outcome, send: () => Promise<T>, blockingMs = 0): Promise<T> {
    return this.isOpen(key)
      ? Promise.reject(this.#openError("none"))
      : this.guard(key, send(), outcome, blockingMs);
  }

  /**
   * Settles like `request`, but rejects with the given `outcome` once the key's circuit opens. `blockingMs`
   * is how long a healthy owner may hold the request.
   */
  guard<T>(key: Target, request: Promise<T>, outcome: Outcome = "unknown", blockingMs = 0): Promise<T> {
    return new Promise((resolve, reject) => {
      const guarded: Guarded = {
        key,
        outcome,
        reject,
        answers: this.#answers,
        slowForMs: -blockingMs - this.#slowMs,
      };
      request.then(
        (value) => {
          this.#answers++;
          this.#guarded.delete(guarded);
          resolve(value);
        },
        (error: unknown) => this.#fail(guarded, error),
      );
      if (this.isOpen(key)) reject(this.#openError(outcome));
      else this.#guarded.add(guarded);
      this.#check ??= this.#scheduleCheck();
    });
  }

  /** One timer serves all requests, because a timer for each would slow every read of `getOrSet`. */
  #scheduleCheck(): Timer {
    const everyMs = this.#slowMs / checksPerSlowMs;
    return this.#runtime.after(everyMs, () => {
      for (const guarded of [...this.#guarded]) {
        guarded.slowForMs += everyMs;
        if (guarded.slowForMs < 0) continue;
        this.#suspect(guarded);
        if (this.isOpen(guarded.key)) this.#fail(guarded, this.#openError(guarded.outcome));
      }
      // Send the probes now: they are being timed, and the event loop may be about to block.
      this.#handle.poll();
      this.#check = this.#guarded.size > 0 ? this.#scheduleCheck() : undefined;
    });
  }

  #fail(guarded: Guarded, error: unknown): void {
    this.#guarded.delete(guarded);
    guarded.reject(error);
  }

  /**
   * Probes add load, and slow requests are far more often a sign of overload than of an outage. So all partitions are sampled
   * only if nothing is being answered. Otherwise the request stands in for its partition's probe for half of the time.
   */
  #suspect({ key, answers, slowForMs }: Guarded): void {
    if (this.#handle.joining !== undefined) return;
    const nowMs = this.#runtime.monotonicMs();
    if (answers === this.#answers && !this.#isSilent && nowMs - this.#sampledAtMs >= this.#clusterOutageMs) {
      this.#sampledAtMs = nowMs;
      this.#isSilent = true;
      this.#areMembersDown = false;
      this.#runtime.after(this.#slowMs, () => void this.#dialMembers(nowMs));
      const { partitionCount } = this.#handle.facts;
      const step = Math.ceil(partitionCount / sampledPartitionsMax);
      for (let partition = 0; partition < partitionCount; partition += step) this.#probe(partition, nowMs);
    }
    const standInMs = this.#partitionOutageMs / 2;
    if (key !== everyPartition && slowForMs >= standInMs)
      this.#probe(this.#partitionOf(key), nowMs - standInMs);
  }

  #partitionOf(key: Target): number {
    return typeof key === "number" ? key : partitionOf(slotOf(key), this.#handle.facts.partitionCount);
  }

  #openError(outcome: Outcome): RingcacheError {
    const notJoined = this.#handle.joining?.status.error;
    if (notJoined !== undefined) {
      return new RingcacheError(notJoined.code, notJoined.message, { cause: notJoined.cause, outcome });
    }
    const message = "the key's owner is not responding, and the circuit breaker is open";
    return new RingcacheError("DEADLINE_EXCEEDED", message, { outcome });
  }

  /**
   * Checks whether any member is reachable. Unanswered probes alone may mean a failover, as the failed member
   * may have owned every partition. Only clients check, because a member is itself a survivor.
   */
  async #dialMembers(sampledAtMs: number): Promise<void> {
    if (!this.#isSilent) return;
    const areDown = await this.#handle.areMembersDown(outageMsMax);
    if (this.#sampledAtMs === sampledAtMs) this.#areMembersDown = areDown;
  }

  /** Repeats a cheap read until the partition answers or the node closes. Does not keep the process alive. */
  #probe(partition: number, sinceMs: number): void {
    if (this.#probes.has(partition)) return;
    this.#probes.set(partition, sinceMs);
    const send = (): void =>
      this.#handle.execute(atomicBatchOf([operation(Code.size, [])], partition), (error) => {
        if (isUnavailable(error)) {
          this.#runtime.after(probeRetryMs, send);
          return;
        }
        this.#probes.delete(partition);
        this.#isSilent = false;
        this.#answers++;
      });
    send();
  }
}

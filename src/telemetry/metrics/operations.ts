/**
 * Counts and times the operations of a node's clients. The fastest take a microsecond or two, so the hot path
 * uses array indexes instead of objects or labels. All operations are counted, but only one in
 * {@link sampleShare} local ones is timed.
 */
import type { Runtime } from "../../base/runtime.ts";
import { Histogram, type HistogramReading } from "./histogram.ts";

/** The API that an operation came through, as an index into {@link apis}. */
export const Via = { http: 0, redis: 1, library: 2 } as const;
export type Via = (typeof Via)[keyof typeof Via];
export const apis = ["http", "redis", "library"] as const;

/** The kinds of operation that are counted separately, as indexes into {@link operationKinds}. */
export const Kind = { get: 1, set: 2, delete: 3, has: 4, compareAndSet: 5, run: 6 } as const;
export type Kind = (typeof Kind)[keyof typeof Kind];
export const operationKinds = ["", "get", "set", "delete", "has", "compare_and_set", "run"] as const;

/** How an operation was executed, as an index into {@link paths}. */
export const Path = {
  /** On this node, within one tick. */
  local: 0,
  /** On this node, with a wait for replicas. */
  replicated: 1,
  /** On another node, or it had to wait for its partition. */
  routed: 2,
} as const;
export type Path = (typeof Path)[keyof typeof Path];
export const paths = ["local", "replicated", "routed"] as const;

/** An operation's outcome: `ok`, whether or not its key existed, or its error code. */
export const outcomes = [
  "ok",
  "deadline_exceeded",
  "overloaded",
  "link_lost",
  "memory_full",
  "closed",
  "other",
] as const;
const codes = outcomes.map((outcome) => outcome.toUpperCase());

/** On average, one in this many local operations is timed, at random intervals. Each sample has this weight. */
export const sampleShare = 32;

/** From a microsecond, which a local operation takes, to the usual deadline. */
export const latencyBoundsMs = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500,
  5_000,
] as const;

/** Plain data, so it can be sent to another node. */
export interface OperationsReading {
  /** Indexed by API, then by kind ({@link operationKinds}), then by outcome ({@link outcomes}). */
  readonly counts: readonly (readonly (readonly number[])[])[];
  /** Indexed by API, then by path ({@link paths}). */
  readonly latency: readonly (readonly HistogramReading[])[];
  /** Operations executed here for other nodes' clients, by kind. */
  readonly forPeers: readonly number[];
}

export class OperationCounters {
  readonly #runtime: Runtime;
  /** Indexed by API, kind and outcome, with 8 slots for each of the last two. */
  readonly #counts = new Float64Array(apis.length * 64);
  readonly #forPeers = new Float64Array(8);
  /** Indexed by API and path. */
  readonly #latency = apis.map(() => paths.map(() => new Histogram(latencyBoundsMs)));
  /** Library reads served by this node and, below, by other nodes. */
  localReads = 0;
  remoteReads = 0;
  #untilSample: number = sampleShare;
  #seed = 1;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Whether to time this local operation. Must be called before executing it. */
  takesSample(): boolean {
    if (--this.#untilSample > 0) return false;
    // A linear congruential generator is random enough not to correlate with the workload, and keeps
    // simulations deterministic.
    this.#seed = (Math.imul(this.#seed, 1_664_525) + 1_013_904_223) >>> 0;
    this.#untilSample = 1 + ((this.#seed >>> 16) % (2 * sampleShare - 1));
    return true;
  }

  answered(via: Via, kind: number, count = 1): void {
    this.#counts[(via << 6) | (kind << 3)]! += count;
  }

  /** Counts an answered operation of the library, if it is a read. */
  libraryRead(kind: number, isRemote: boolean, count = 1): void {
    if (kind !== Kind.get && kind !== Kind.has) return;
    if (isRemote) this.remoteReads += count;
    else this.localReads += count;
  }

  failed(via: Via, kind: number, code: string, count = 1): void {
    const outcome = codes.indexOf(code);
    this.#counts[(via << 6) | (kind << 3) | (outcome > 0 ? outcome : outcomes.length - 1)]! += count;
  }

  /**
   * Records the latency of a local operation that {@link takesSample} selected. `fromMs` is its start on the
   * monotonic clock.
   */
  sampled(via: Via, fromMs: number): void {
    this.#latency[via]![Path.local]!.add(this.#runtime.monotonicMs() - fromMs, sampleShare);
  }

  /**
   * Records the latency of an operation that was not {@link Path.local}. `fromMs` is its start on the
   * monotonic clock.
   */
  timed(via: Via, path: Path, fromMs: number, nowMs: number = this.#runtime.monotonicMs()): void {
    this.#latency[via]![path]!.add(nowMs - fromMs, 1);
  }

  /** Counts an operation executed here for another node's client. */
  executedForPeer(kind: number): void {
    this.#forPeers[kind]!++;
  }

  read(): OperationsReading {
    const count = (api: number, kind: number, outcome: number): number =>
      this.#counts[(api << 6) | (kind << 3) | outcome]!;
    return {
      counts: apis.map((_, api) =>
        operationKinds.map((_, kind) => outcomes.map((_, outcome) => count(api, kind, outcome))),
      ),
      latency: this.#latency.map((ofApi) => ofApi.map((histogram) => histogram.read())),
      forPeers: [...this.#forPeers.subarray(0, operationKinds.length)],
    };
  }
}

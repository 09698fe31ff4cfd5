/** The latest slow operations of a node's clients. It records commands and keys, never values. */
import type { Runtime } from "../base/runtime.ts";

/** The default length of the log. */
export const slowEntriesMax = 128;
export const slowKeyBytesMax = 128;
/** The length of each interface's latency history, as in Redis's LATENCY HISTORY. */
const spikesMax = 160;

export interface SlowOperation {
  readonly interface: "http" | "redis" | "library";
  /** A Redis command in lower case, such as `client|list`, or the name of a cache operation. */
  readonly command: string;
  readonly database: number;
  /** The first key, if any. */
  readonly key: Uint8Array | undefined;
  /** The address and name of a Redis connection. */
  readonly client?: string | undefined;
  readonly clientName?: string | undefined;
}

export interface SlowEntry extends SlowOperation {
  readonly id: number;
  /** When it ended, in epoch milliseconds. */
  readonly atMs: number;
  readonly durationMs: number;
  /** The key's first 128 bytes. */
  readonly key: Buffer | undefined;
  /** The length of the whole key. */
  readonly keyBytes: number;
}

/** The slow operations of one interface. */
export interface LatencyHistory {
  /** The longest duration in each second that had any, oldest first. */
  readonly spikes: { readonly atSeconds: number; durationMs: number }[];
  longestMs: number;
}

export class SlowLog {
  /** Infinity: nothing is logged. */
  thresholdMs: number;
  /** By interface. {@link reset} doesn't affect it. */
  readonly latency: Map<SlowOperation["interface"], LatencyHistory> = new Map();
  readonly #runtime: Runtime;
  #entries: SlowEntry[] = [];
  #entriesMax = slowEntriesMax;
  #nextId = 0;

  constructor(runtime: Runtime, thresholdMs: number) {
    this.#runtime = runtime;
    this.thresholdMs = thresholdMs;
  }

  /** Callers compare with {@link thresholdMs} first, so that fast operations allocate nothing. */
  add(operation: SlowOperation, durationMs: number): void {
    const { key } = operation;
    const atMs = this.#runtime.wallMs();
    // Under overload every operation comes here, and a spread would cost more than the operation.
    this.#entries.push({
      interface: operation.interface,
      command: operation.command,
      database: operation.database,
      client: operation.client,
      clientName: operation.clientName,
      id: this.#nextId++,
      atMs,
      durationMs,
      key: key && Buffer.from(key.subarray(0, slowKeyBytesMax)),
      keyBytes: key?.length ?? 0,
    });
    if (this.#entries.length > this.#entriesMax) this.#entries.shift();
    this.#addSpike(operation.interface, Math.floor(atMs / 1_000), durationMs);
  }

  get entriesMax(): number {
    return this.#entriesMax;
  }

  resize(entriesMax: number): void {
    this.#entriesMax = entriesMax;
    this.#entries.splice(0, this.#entries.length - entriesMax);
  }

  /** Newest first. @public */
  entries(): SlowEntry[] {
    return [...this.#entries].reverse();
  }

  /** @public */
  reset(): void {
    this.#entries = [];
  }

  #addSpike(name: SlowOperation["interface"], atSeconds: number, durationMs: number): void {
    const history = this.latency.get(name) ?? { spikes: [], longestMs: 0 };
    this.latency.set(name, history);
    history.longestMs = Math.max(history.longestMs, durationMs);
    const last = history.spikes.at(-1);
    if (last?.atSeconds === atSeconds) last.durationMs = Math.max(last.durationMs, durationMs);
    else if (history.spikes.push({ atSeconds, durationMs }) > spikesMax) history.spikes.shift();
  }
}

/**
 * Restricts a heartbeat bucket to one origin (machine and network namespace) at a time. Nodes of another
 * origin can't be reached or probed, so they would appear to have crashed. Only the expiry of their leases
 * proves that they have stopped.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { isSameOrigin, type Origin } from "./origin.ts";
import type { StoredEntry } from "./revision-file.ts";

/** A lease that ended this long ago by the wall clock is over, even if another machine's clock differs. */
const clockSkewMsMax = 60_000;

export class ForeignLeases {
  readonly #runtime: Runtime;
  readonly #origin: Origin;
  /** When each current revision was first seen, on the monotonic clock. */
  #seenAtMs = new Map<number, number>();

  constructor(runtime: Runtime, origin: Origin) {
    this.#runtime = runtime;
    this.#origin = origin;
  }

  /** The latest entry of another origin whose lease may still hold. */
  latest(entries: Iterable<StoredEntry>): StoredEntry | undefined {
    const nowMs = this.#runtime.monotonicMs();
    const seenAtMs = new Map<number, number>();
    let latest: StoredEntry | undefined;
    for (const entry of entries) {
      const { lease, revision } = entry;
      if (lease === undefined || isSameOrigin(lease.origin, this.#origin)) continue;
      if (this.#runtime.wallMs() - lease.renewedAtMs > lease.durationMs + clockSkewMsMax) continue;
      const sinceMs = this.#seenAtMs.get(revision) ?? nowMs;
      seenAtMs.set(revision, sinceMs);
      if (nowMs - sinceMs < lease.durationMs) latest = entry;
    }
    this.#seenAtMs = seenAtMs;
    return latest;
  }

  refusal(folder: string, { lease }: StoredEntry): RingcacheError {
    const { host, machine } = lease!.origin;
    const cause =
      machine === this.#origin.machine
        ? `in another network namespace (host name ${host}). Nodes that share a folder connect over loopback, so their containers must share one network namespace`
        : `on another machine (${host}). A folder coordinates the processes of one machine only`;
    return new RingcacheError(
      "COORDINATION_REFUSED",
      `The coordination folder ${folder} is in use by nodes ${cause}; otherwise coordinate through a server such as PostgreSQL.`,
    );
  }
}

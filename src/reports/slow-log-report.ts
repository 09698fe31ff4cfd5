/** The slow logs of all members and clients, merged on request. */
import { keyText } from "../engine/keyspace/key-name.ts";
import type { Ring } from "../ring/ring.ts";
import { type SlowLog, slowEntriesMax } from "../telemetry/slow-log.ts";
import { nodesOf, poll } from "./poll.ts";

const method = "cache.slowLog";

export interface SlowOperationReport {
  readonly node: string;
  readonly id: number;
  readonly at_ms: number;
  readonly duration_seconds: number;
  readonly interface: string;
  readonly command: string;
  readonly db: number;
  /** Ends with `…` if it is truncated. */
  readonly key: string | null;
  readonly client: string | null;
}

/** The body of `GET /slowlog`. */
export interface SlowLogReport {
  /** The responding node's threshold, or -1 if its slow log is off. */
  readonly threshold_seconds: number;
  /** Newest first. */
  readonly entries: readonly SlowOperationReport[];
  /** Nodes whose logs could not be read. */
  readonly missing_nodes: readonly string[];
}

export function serveSlowLog(ring: Ring, log: SlowLog): void {
  ring.handle(method, (): SlowOperationReport[] =>
    log
      .entries()
      .slice(0, slowEntriesMax)
      .map(({ key, ...entry }) => ({
        node: ring.nodeId,
        id: entry.id,
        at_ms: Math.round(entry.atMs),
        duration_seconds: Math.round(entry.durationMs * 1_000) / 1e6,
        interface: entry.interface,
        command: entry.command,
        db: entry.database,
        key: key === undefined ? null : keyText(key) + (key.length < entry.keyBytes ? "…" : ""),
        client: entry.client ?? null,
      })),
  );
}

export async function collectSlowLogs(ring: Ring, { thresholdMs }: SlowLog): Promise<SlowLogReport> {
  const nodes = nodesOf(ring);
  const { answers } = await poll<SlowOperationReport[]>(ring, { method }, nodes);
  const entries = [...answers.values()].flat().sort((a, b) => b.at_ms - a.at_ms);
  return {
    threshold_seconds: Number.isFinite(thresholdMs) ? thresholdMs / 1_000 : -1,
    entries: entries.slice(0, slowEntriesMax),
    missing_nodes: nodes.filter((node) => !answers.has(node)),
  };
}

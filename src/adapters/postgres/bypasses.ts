/** Counts the reads that don't use the cache, and reports why. */
import type { Host } from "../../library/requests/host.ts";
import { warnUnlessLogged } from "../../telemetry/default-log.ts";

const logEveryMs = 60_000;
const reasonsMax = 100;

export class Bypasses {
  count = 0;
  readonly #host: Host;
  readonly #database: string;
  readonly #loggedAtMs = new Map<string, number>();

  constructor(host: Host, database: string) {
    this.#host = host;
    this.#database = database;
  }

  /** Without a logger, each reason becomes one process warning. */
  add(reason: string): void {
    this.count++;
    const { log, runtime } = this.#host.handle;
    const [nowMs, lastMs] = [runtime.monotonicMs(), this.#loggedAtMs.get(reason)];
    if (lastMs === undefined ? !this.#makeRoom(nowMs) : nowMs - lastMs < logEveryMs) return;
    this.#loggedAtMs.set(reason, nowMs);
    log.warn({ event: "queries-bypassed", database: this.#database, error: reason }, warningOf(reason));
    if (lastMs === undefined) warnUnlessLogged(log, warningOf(reason), "RINGCACHE_QUERIES");
  }

  #makeRoom(nowMs: number): boolean {
    const all = this.#loggedAtMs;
    if (all.size >= reasonsMax)
      for (const [reason, atMs] of all) if (nowMs - atMs >= logEveryMs) all.delete(reason);
    return all.size < reasonsMax;
  }
}

export function warningOf(reason: string): string {
  return `Queries run without the cache: ${reason}`;
}

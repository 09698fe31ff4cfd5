/** Reports a query cache's problems, each at most once a minute. Without a logger, each becomes one process warning. */

import { isStillJoining } from "../library/node/joining.ts";
import type { Host } from "../library/requests/host.ts";
import { warnUnlessLogged } from "../telemetry/default-log.ts";
import { LogThrottle } from "../telemetry/log-throttle.ts";
import { needsTriggers, type Refusal } from "./refusals.ts";

const logEveryMs = 60_000;
const reasonsMax = 100;

export class QueryWarnings {
  bypassedReads = 0;
  readonly #host: Host;
  readonly #database: string;
  readonly #isAuto: boolean;
  /** By reason. */
  readonly #throttles = new Map<string, LogThrottle>();

  constructor(host: Host, database: string, isAuto: boolean) {
    this.#host = host;
    this.#database = database;
    this.#isAuto = isAuto;
  }

  /** Whether a problem is normal while triggers are installed automatically. The installer and a failed join report their own. */
  isExpected(problem: Refusal): boolean {
    if (problem.refusal === "anotherIsJoining") return true;
    return (
      this.#isAuto &&
      (needsTriggers(problem) || problem.refusal === "changingDefinitions" || isStillJoining(problem))
    );
  }

  /** Counts a read that doesn't use the cache. `subject` names the queries that the reason affects. */
  bypassed(reason: Refusal, subject?: string): void {
    this.bypassedReads++;
    if (this.isExpected(reason)) return;
    this.#warn({ event: "queries-bypassed", error: reason.message }, bypassWarning(reason, subject));
  }

  /** Reports a problem that doesn't prevent caching. */
  degraded(problem: string): void {
    this.#warn({ event: "queries-degraded", error: problem }, problem);
  }

  #warn(fields: { event: "queries-bypassed" | "queries-degraded"; error: string }, message: string): void {
    const { log, runtime } = this.#host.handle;
    const nowMs = runtime.monotonicMs();
    const isNew = !this.#throttles.has(fields.error);
    if (isNew && this.#makeRoom(nowMs)) this.#throttles.set(fields.error, new LogThrottle(logEveryMs));
    if (!this.#throttles.get(fields.error)?.admit(nowMs)) return;
    log.warn({ ...fields, database: this.#database }, message);
    if (isNew) warnUnlessLogged(log, message, "RINGCACHE_QUERIES");
  }

  /** A running throttle is never dropped, so a flood of distinct reasons logs at most `reasonsMax` lines a minute. */
  #makeRoom(nowMs: number): boolean {
    const all = this.#throttles;
    if (all.size >= reasonsMax)
      for (const [reason, throttle] of all) if (throttle.isIdle(nowMs)) all.delete(reason);
    return all.size < reasonsMax;
  }
}

export function bypassWarning({ message }: Refusal, subject = "Queries"): string {
  return `${subject} run without the cache: ${message}`;
}

/** Reports loaded values that can't be stored or read back, whose only other symptom is a factory run per call, and refreshes that fail unseen. */

import { isError, messageOf, RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import { defaultLog, warnUnlessLogged } from "../../telemetry/default-log.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import type { NamespaceCounts } from "../../telemetry/metrics/namespaces.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import { isUnavailable } from "../requests/circuit-breaker.ts";

const logEveryMs = 60_000;
/** The decoding failures of one key that trigger a warning. One failure is normal after a change of serializer. */
const undecodableTimes = 3;
const undecodableKept = 256;

const remedies: Readonly<Record<string, string>> = {
  FIELD_INVALID: 'See "Serializers" in docs/reference/library.md.',
  KEY_INVALID: "Pass plain data that nothing changes, or select it with the option key of memoize.",
  VALUE_TOO_LARGE: "Split the value over several keys.",
  VALUE_UNDECODABLE: "All processes need the same serializer, which must decode what it encodes.",
  MEMORY_FULL: "Raise maxMemory, or shorten the TTLs.",
};

function placeOf(namespace: string): string {
  return namespace === "" ? "" : ` of namespace ${JSON.stringify(namespace)}`;
}

export class UnstoredReporter {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #warnedCodes = new Set<string>();
  /** By key: how many of its values could not be decoded, and the version of the last. */
  readonly #undecodable = new RecentMap<{ readonly times: number; readonly lsn: number }>(undecodableKept);
  readonly #logThrottle = new LogThrottle(logEveryMs);

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  /** Records one value that was not stored. Logs at most once a minute. */
  add(counts: NamespaceCounts, why: unknown): void {
    counts.unstored++;
    const code = why instanceof RingcacheError ? why.code : "";
    const isPermanent = isError(why) && !isUnavailable(why) && code !== "CLOSED";
    // Warn only once of a permanent error, because the default log would take recurring lines for an outage.
    if (isPermanent && this.#log === defaultLog) this.#warn(code, counts, why);
    else this.#logThrottled(counts, why);
  }

  #logThrottled({ namespace }: NamespaceCounts, why: unknown): void {
    const values = this.#logThrottle.admit(this.#runtime.monotonicMs());
    if (values === 0) return;
    const error = redactedMessageOf(why);
    this.#log.warn(
      { event: "values-unstored", namespace, values, error },
      `loaded values were not stored: ${error}`,
    );
  }

  /** Records that this version of a key's value was stored, but could not be decoded. */
  addUndecodable(counts: NamespaceCounts, key: string, lsn: number, why: unknown): void {
    const earlier = this.#undecodable.get(key);
    if (earlier?.lsn === lsn) return;
    const times = (earlier?.times ?? 0) + 1;
    this.#undecodable.set(key, { times, lsn });
    if (times === undecodableTimes) this.#warn("VALUE_UNDECODABLE", counts, why);
  }

  /** Records a factory's failure that a stale value has hidden from its caller. Warns once. */
  addCoveredFailure({ namespace }: NamespaceCounts, why: unknown): void {
    if (this.#warnedCodes.has("FACTORY_FAILED")) return;
    this.#warnedCodes.add("FACTORY_FAILED");
    const message = `a factory${placeOf(namespace)} has failed, so its previous value is served: ${redactedMessageOf(why)}. Pass onError to see every such failure.`;
    warnUnlessLogged(this.#log, message, "RINGCACHE_REFRESH");
  }

  #warn(code: string, { namespace }: NamespaceCounts, why: unknown): void {
    // Each class needs a cure of its own.
    const topic = code + (/classes: \{ .* \}/.exec(messageOf(why)) ?? "");
    if (this.#warnedCodes.has(topic)) return;
    this.#warnedCodes.add(topic);
    const remedy = remedies[code] ?? "Pass onError to find the keys.";
    const message = `a loaded value${placeOf(namespace)} can't be cached, so its factory runs for every call: ${redactedMessageOf(why)}. ${remedy}`;
    warnUnlessLogged(this.#log, message, "RINGCACHE_VALUE");
  }
}

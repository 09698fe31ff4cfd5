/** Translates the cache layer's errors into Redis errors, whose prefix tells a client how it may react. */
import type { RingcacheError } from "../../base/errors.ts";
import { isExemptFull } from "../../node/protocol/refusals.ts";

/** `inCluster`: the client understands Redis Cluster's errors and retries after them. */
export function errorText(error: RingcacheError, inCluster: boolean): string {
  const { code, message, outcome } = error;
  if (isExemptFull(error)) return `OOM command not allowed when ${message}.${uncertainty(outcome)}`;
  if (code === "MEMORY_FULL")
    return `OOM command not allowed when used memory > 'maxmemory'.${uncertainty(outcome)}`;
  // Redis uses MISCONF when it can't persist to disk.
  if (code === "DISK_FULL") {
    return `MISCONF ${message}. Commands that may add data are disabled; reads and deletes still work.${uncertainty(outcome)}`;
  }
  if (outcome === "none") {
    if (code === "NOT_READY" || code === "CLOSED") {
      return inCluster ? "CLUSTERDOWN The cluster is down" : `LOADING ${message}`;
    }
    if (inCluster && (code === "OVERLOADED" || code === "DEADLINE_EXCEEDED")) return `TRYAGAIN ${message}`;
  }
  return `ERR ${code} ${message}${uncertainty(outcome)}`;
}

function uncertainty(outcome: RingcacheError["outcome"]): string {
  return outcome === "unknown" ? " (it may have been carried out)" : "";
}

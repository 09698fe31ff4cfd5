/** The errors of the cache layer in the words of a Redis client's author: the code says what a client may do. */
import type { RingcacheError } from "../../base/errors.ts";
import { isExemptFull } from "../../cache/protocol/refusals.ts";

/** `inCluster`: for a client that knows the errors of Redis Cluster, and tries again after them. */
export function errorText(error: RingcacheError, inCluster: boolean): string {
  const { code, message, outcome } = error;
  if (isExemptFull(error)) return `OOM command not allowed when ${message}.${uncertainty(outcome)}`;
  if (code === "MEMORY_FULL")
    return `OOM command not allowed when used memory > 'maxmemory'.${uncertainty(outcome)}`;
  // As Redis answers when it can't write what it is to keep.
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

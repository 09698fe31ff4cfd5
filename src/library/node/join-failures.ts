/** Decides whether a failed attempt to join needs an operator. */
import { type ErrorCode, isError, RingcacheError } from "../../base/errors.ts";
import { denialOf } from "../../base/permissions.ts";

/**
 * - `permanent`: only an operator can help. All calls fail at once, and the node retries slowly.
 * - `blocking`: `whenJoined` rejects at once. The obstacle may still go away, so the node retries quickly, and other
 *   calls behave as in an outage.
 * - `suspect`: normal for a while, as when an old and a new process overlap. It is `blocking` after `startTimeoutMs`.
 * - `outage`: ends when the coordination store or a member returns, however long that takes.
 */
export type JoinFailure = "permanent" | "blocking" | "suspect" | "outage";

/** The error codes that only requests and links produce. If one ends a join attempt anyway, it is `suspect`. */
type RequestCode =
  | `KEY_${"MISSING" | "INVALID" | "TOO_LONG"}`
  | `${"FIELD" | "TTL" | "URL" | "HEADER" | "ENCODING" | "HTTP" | "FRAME"}_INVALID`
  | `${"VALUE" | "BODY" | "OPERATION" | "HEADERS"}_TOO_LARGE`
  | `${"PATH" | "METHOD" | "NODE"}_UNKNOWN`
  | `${"PRECONDITION" | "FACTORY" | "HANDLER" | "HOOK" | "SAVE"}_FAILED`
  | `PEER_${"REFUSED" | "UNREACHABLE" | "UNTRUSTED"}`
  | `DATABASE_${"UNAVAILABLE" | "REFUSED"}`
  | `LOCK_${"HELD" | "LOST"}`
  | "BODY_NOT_JSON"
  | "VALUE_UNDECODABLE"
  | "BATCH_FAILED"
  | "WRONG_TYPE"
  | "METHOD_NOT_ALLOWED"
  | "UNAUTHORIZED"
  | "FORBIDDEN"
  | "PROTECTED"
  | "TOO_MANY_FAILURES"
  | "ENCODING_UNSUPPORTED"
  | "HTTP_TIMEOUT"
  | "OVERLOADED"
  | "MEMORY_FULL"
  | "DISK_FULL"
  | "NOT_READY"
  | "LINK_LOST"
  | "ABORTED"
  | "VERSION_CHANGED"
  | "VERSION_MISMATCH"
  | "FACTORY_TIMEOUT"
  | "CALL_REENTRANT"
  | "HOOK_RESTRICTED"
  | "NODE_INACCESSIBLE"
  | "RUNTIME_UNSUPPORTED"
  | "NODE_ALIVE";

/** A new error code doesn't compile until it is listed here or in {@link RequestCode}. */
const failuresByCode: Partial<Record<ErrorCode, JoinFailure>> = {
  OPTION_INVALID: "permanent",
  COORDINATION_REFUSED: "permanent",
  PARTITIONS_MISMATCH: "permanent",
  RELEASE_REFUSED: "permanent",
  DATA_DIR_FOREIGN: "permanent",
  DATA_DIR_OUT_OF_SYNC: "permanent",
  DATA_DIR_TOO_NEW: "permanent",
  DATA_CORRUPT: "permanent",
  ATTIC_FULL: "permanent",
  // A refused node must stay registered, so that it can take over when the members exit.
  JOIN_REFUSED: "blocking",
  NODE_ID_IN_USE: "suspect",
  DATA_DIR_LOCKED: "suspect",
  PORT_UNUSABLE: "suspect",
  UPGRADE_INCOMPLETE: "suspect",
  CLOSED: "suspect",
  INTERNAL: "suspect",
  COORDINATION_UNAVAILABLE: "outage",
  COORDINATION_TIMEOUT: "outage",
  DEADLINE_EXCEEDED: "outage",
} satisfies Record<Exclude<ErrorCode, RequestCode>, JoinFailure>;

/** The system errors of a path that is wrong, forbidden or full. Others, such as EMFILE, may be transient. */
const unusablePath = /^E(ACCES|PERM|ROFS|NOTDIR|ISDIR|EXIST|LOOP|NAMETOOLONG|NOSPC|DQUOT)$/;

/** The error names of a store that answers but can't be used. A failover of the store causes the same errors. */
const unsuitableStore = /^(JetStreamNotEnabled|ReadOnlyError)$/;

/** `isClusterAtFault`: see `JoinAttempt`. */
export function joinFailureOf(error: unknown, isClusterAtFault = false): JoinFailure {
  if (denialOf(error) !== undefined) return "blocking";
  if (!(error instanceof RingcacheError))
    return isError(error) && "code" in error && unusablePath.test(String(error.code))
      ? "blocking"
      : "suspect";
  const failure = failuresByCode[error.code] ?? "suspect";
  if (failure !== "outage") return failure;
  if (error.code === "DEADLINE_EXCEEDED" && isClusterAtFault) return "suspect";
  return isStoreUnsuitable(error) ? "suspect" : "outage";
}

function isStoreUnsuitable(error: unknown): boolean {
  return isError(error) && (unsuitableStore.test(error.name) || isStoreUnsuitable(error.cause));
}

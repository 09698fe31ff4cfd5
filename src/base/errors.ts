import { brand } from "./brand.ts";

/**
 * Every error that a user can encounter, with its stable code, its HTTP status and its meaning.
 * `docs/reference/errors.md` is generated from it.
 */
export const errorTable = {
  // Invalid or unauthorized requests.
  KEY_MISSING: { status: 400, meaning: "The key is missing or empty." },
  KEY_INVALID: {
    status: 400,
    meaning:
      "The key contains an unpaired surrogate, begins with a reserved prefix, or belongs to a lock or a session.",
  },
  KEY_TOO_LONG: { status: 400, meaning: "The key is longer than 64 KiB of UTF-8." },
  BODY_NOT_JSON: { status: 400, meaning: "The request body isn't a JSON object." },
  FIELD_INVALID: { status: 400, meaning: "A field is missing or of the wrong type." },
  VALUE_UNDECODABLE: {
    status: 409,
    meaning: "The stored value can't be decoded, such as plain text read as JSON, or bytes read as text.",
  },
  BATCH_FAILED: {
    status: 400,
    meaning:
      "A call with many keys failed for some of them. `results` has the results of the other keys, and `results.errors` has the reason for each failure.",
  },
  WRONG_TYPE: {
    status: 409,
    meaning:
      "The key holds a hash, list, set or sorted set, which is accessible only through the Redis protocol.",
  },
  TTL_INVALID: {
    status: 400,
    meaning: "The ttl is negative, not finite, or too large.",
  },
  URL_INVALID: { status: 400, meaning: "The query string isn't valid percent-encoded UTF-8." },
  PATH_UNKNOWN: { status: 404, meaning: "No route matches this path." },
  METHOD_NOT_ALLOWED: {
    status: 405,
    meaning: "The path doesn't support this method; `Allow` lists the supported ones.",
  },
  UNAUTHORIZED: {
    status: 401,
    meaning: "Credentials are missing, or the password or token is wrong.",
  },
  FORBIDDEN: {
    status: 403,
    meaning: "The user's role or key patterns don't allow the request, or `--drain-from` forbids it.",
  },
  PROTECTED: {
    status: 403,
    meaning:
      "No users are configured, so the node serves local clients only. Set `--users`, or `--insecure` to allow unauthenticated access.",
  },
  TOO_MANY_FAILURES: {
    status: 429,
    meaning:
      "Too many failed logins from the client's address. Further attempts are delayed, or rejected for a minute.",
  },
  HEADER_INVALID: {
    status: 400,
    meaning:
      "`If-Match` or `If-None-Match` is malformed, or a write has `Content-Range` or a compressing `Transfer-Encoding`.",
  },
  ENCODING_INVALID: { status: 400, meaning: "The request body doesn't match its `Content-Encoding`." },
  ENCODING_UNSUPPORTED: { status: 415, meaning: "The `Content-Encoding` is neither gzip nor deflate." },
  PRECONDITION_FAILED: {
    status: 412,
    meaning: "The `If-Match` or `If-None-Match` precondition failed; nothing was changed.",
  },
  VALUE_TOO_LARGE: { status: 413, meaning: "The value is larger than 16 MiB." },
  BODY_TOO_LARGE: {
    status: 413,
    meaning: "The request body exceeds the combined size limit of a key and a value.",
  },
  OPERATION_TOO_LARGE: {
    status: 413,
    meaning:
      "An atomic operation, such as a transaction, would read and write more than 64 MiB or take too many steps. It was not executed.",
  },
  HTTP_INVALID: { status: 400, meaning: "The HTTP request is malformed." },
  HTTP_TIMEOUT: { status: 408, meaning: "The request wasn't received completely before the timeout." },
  HEADERS_TOO_LARGE: { status: 431, meaning: "The request line and headers are larger than 256 KiB." },
  // Temporary cluster conditions.
  DEADLINE_EXCEEDED: {
    status: 503,
    meaning: "The request's deadline passed; `outcome` says whether it may have been executed.",
  },
  OVERLOADED: {
    status: 503,
    meaning: "A queue is full, or a server has reached its connection limit. Nothing was executed.",
  },
  MEMORY_FULL: {
    status: 507,
    meaning:
      "The write was not executed, for lack of memory. Either a node is full and `--eviction` is `none`, or the unsaved entries of backed caches or the entries that are exempt from eviction have filled their share.",
  },
  DISK_FULL: {
    status: 507,
    meaning:
      "A node's disk is full; the write was not executed. Reads and deletes still work. Free up space under `--data`.",
  },
  NOT_READY: {
    status: 503,
    meaning:
      "This node can't serve yet or any longer. It is starting, joining in the background, leaving, or waiting for its partitions or for missing replicas. The error also occurs if both its store lease and its peer leases have expired.",
  },
  UPGRADE_INCOMPLETE: {
    status: 503,
    meaning:
      "Some members may run an older release that doesn't support the operation. Nothing was executed. `ringcache upgrade` lists those members.",
  },
  LINK_LOST: {
    status: 503,
    meaning:
      "The link to the node handling the request broke; `outcome` says whether it may have been executed.",
  },
  // Failures of library calls.
  ABORTED: {
    status: 503,
    meaning: "The caller's `signal` was aborted; `outcome` says whether the operation may still be executed.",
  },
  VERSION_CHANGED: {
    status: 409,
    meaning: "`update` ran out of attempts because the entry kept changing concurrently.",
  },
  VERSION_MISMATCH: {
    status: 409,
    meaning:
      "`update` or `pull` found an entry that was stored with another `version`, and that no factory has loaded. The entry is unchanged. Keep such entries in a namespace whose `version` never changes.",
  },
  FACTORY_FAILED: {
    status: 500,
    meaning: "The factory or a backed cache's `load` threw an error, which is available as `cause`.",
  },
  FACTORY_TIMEOUT: {
    status: 504,
    meaning: "The factory took longer than `hardTimeout`, or a backed cache's `load` took longer than 10 s.",
  },
  LOCK_HELD: {
    status: 409,
    meaning: "`withLock` did not run its work, because another caller still held the lock after `wait`.",
  },
  LOCK_LOST: {
    status: 409,
    meaning:
      "`withLock` could not keep its lock. The work may have stopped early, or have overlapped with the work of the lock's next holder.",
  },
  SAVE_FAILED: {
    status: 503,
    meaning:
      "A backed cache's `save` threw the error in `cause`, or timed out. The entries stay in the cache and are retried, unless the last node is closing.",
  },
  DATABASE_UNAVAILABLE: {
    status: 503,
    meaning: "A query cache can't reach its database, or didn't get an answer or a lock in time.",
  },
  DATABASE_REFUSED: {
    status: 503,
    meaning:
      "A query cache can't follow its database because of credentials, privileges, a missing trigger, or an unsupported table or column. " +
      "The message says what to change.",
  },
  CLOSED: { status: 503, meaning: "This node, link or ring has been closed." },
  NODE_INACCESSIBLE: {
    status: 500,
    meaning: "`cache.node` was used with `sharedCache`, whose node runs on another thread.",
  },
  INTERNAL: { status: 500, meaning: "An internal error in ringcache. Please report it." },
  // Startup failures.
  OPTION_INVALID: { status: 500, meaning: "An option is unknown, missing or out of range." },
  RUNTIME_UNSUPPORTED: {
    status: 500,
    meaning: "The cache was called on the Edge runtime. It needs Node.js.",
  },
  COORDINATION_UNAVAILABLE: {
    status: 503,
    meaning: "The coordination store can't be reached, or a NATS server has no JetStream.",
  },
  COORDINATION_REFUSED: {
    status: 503,
    meaning:
      "The coordination store rejected the node because of credentials, TLS, permissions, limits, storage space or incompatible bucket settings. " +
      "The message says what to change.",
  },
  COORDINATION_TIMEOUT: {
    status: 503,
    meaning: "The coordination store didn't answer in time; whether a write was stored is unknown.",
  },
  NODE_ID_IN_USE: { status: 500, meaning: "A live member of the cluster already has this node id." },
  PARTITIONS_MISMATCH: {
    status: 500,
    meaning: "The cluster was created with a different number of partitions.",
  },
  JOIN_REFUSED: {
    status: 500,
    meaning:
      "This node and the members can't reach each other at their advertised addresses (see `--advertise` or `advertiseHost`), or a cache and `joinRing` use the same `platform`.",
  },
  RELEASE_REFUSED: {
    status: 500,
    meaning:
      "This node's release doesn't support the cluster's feature level or peer protocol, or a running node is older than 0.10.0. " +
      "The message names both releases.",
  },
  DATA_DIR_FOREIGN: {
    status: 500,
    meaning: "The data folder belongs to a different node or cluster, or has a different partition count.",
  },
  DATA_DIR_OUT_OF_SYNC: {
    status: 500,
    meaning:
      "Either the data folder or the partition map in the coordination store was rolled back. The message names the command that recovers the data.",
  },
  ATTIC_FULL: {
    status: 500,
    meaning: "The data folder's attic has reached `--attic-max`. Restore or delete its files.",
  },
  DATA_DIR_LOCKED: { status: 500, meaning: "Another process uses the data folder." },
  DATA_DIR_TOO_NEW: { status: 500, meaning: "The data folder, or a backup, was written by a later release." },
  DATA_CORRUPT: {
    status: 500,
    meaning: "A file that the node needs to start is corrupt, or a backup is corrupt or truncated.",
  },
  PORT_UNUSABLE: { status: 500, meaning: "The node can't listen on an address." },
  // Errors between nodes, which the library can also throw.
  PEER_REFUSED: {
    status: 503,
    meaning: "A peer's address refuses connections, or another incarnation answers there.",
  },
  PEER_UNREACHABLE: { status: 503, meaning: "A peer can't be reached or doesn't complete the handshake." },
  PEER_UNTRUSTED: {
    status: 503,
    meaning:
      "A peer has a different secret or an untrusted certificate. Appears as the `cause` of PEER_UNREACHABLE.",
  },
  FRAME_INVALID: {
    status: 500,
    meaning: "A peer sent an invalid frame; the link was closed.",
  },
  METHOD_UNKNOWN: {
    status: 500,
    meaning: "The remote node has no handler with that name, or its release doesn't support the request.",
  },
  HANDLER_FAILED: {
    status: 500,
    meaning: "The handler threw an error. `cause` has its name, message, code and stack.",
  },
  CALL_REENTRANT: {
    status: 500,
    meaning:
      "A handler in `handlers` called a handler for its own key without `detached: true`, which would wait for itself.",
  },
  HOOK_FAILED: {
    status: 500,
    meaning:
      "The node has closed, but `onRelease` failed or hung until `drainTimeoutMs`. The hook's error is the `cause`.",
  },
  HOOK_RESTRICTED: {
    status: 500,
    meaning:
      "A hook used a key or partition that it wasn't called for, or wrote entries. Only an `onOwn` with reason `empty` may write.",
  },
  NODE_UNKNOWN: { status: 404, meaning: "No member of the ring has this id." },
  NODE_ALIVE: {
    status: 409,
    meaning: "The node is still a member. Only dead nodes can be forgotten.",
  },
} as const satisfies Record<string, { status: number; meaning: string }>;

export type ErrorCode = keyof typeof errorTable;

/**
 * Whether the failed operation took effect. `none`: it did not and never will. `unknown`: it may have, or
 * still may.
 */
export type Outcome = "none" | "unknown";

/**
 * The class of all ringcache errors. `code` is stable and listed in {@link errorTable}; `cause` is the
 * underlying error, if any.
 */
export class RingcacheError extends Error {
  readonly code: ErrorCode;
  readonly outcome: Outcome;

  constructor(code: ErrorCode, message: string, options: { cause?: unknown; outcome?: Outcome } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "RingcacheError";
    this.code = code;
    this.outcome = options.outcome ?? "none";
  }

  get status(): number {
    return errorTable[this.code].status;
  }
}
brand(RingcacheError, "RingcacheError");

/** Also true for errors of another realm: under Jest, those of Node's own modules fail `instanceof Error`. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Error.isError(value);
}

/** Like {@link isError}, independent of the realm. */
export function isAggregateError(value: unknown): value is AggregateError {
  return isError(value) && value.name === "AggregateError";
}

/** Like {@link isError}, independent of the realm. */
export function isRangeError(value: unknown): value is RangeError {
  return isError(value) && value.name === "RangeError";
}

/** Whether this is a transient failure of the coordination store, so that a retry may succeed. */
export function isTransientStoreError(error: unknown): error is RingcacheError {
  if (!(error instanceof RingcacheError)) return false;
  return error.code === "COORDINATION_TIMEOUT" || error.code === "COORDINATION_UNAVAILABLE";
}

/** The message of anything that was thrown. */
export function messageOf(thrown: unknown): string {
  if (isError(thrown)) return thrown.message;
  try {
    return String(thrown);
  } catch {
    // `String()` throws for an object without a prototype.
    return "unknown error";
  }
}

export function stackOf(thrown: unknown): string | undefined {
  return isError(thrown) && typeof thrown.stack === "string" ? thrown.stack : undefined;
}

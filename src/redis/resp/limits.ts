/** The limits of the Redis server. */
import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";

export interface RedisLimits {
  /**
   * Concurrent connections. A new one beyond the limit replaces one that has sent nothing yet, or else gets
   * an error and is closed, as in Redis.
   */
  readonly clientsMax: number;
  /** A longer bulk string is a protocol error, as with Redis's `proto-max-bulk-len`. */
  readonly protocolBulkBytesMax: number;
  /** A longer bulk string is read and discarded, and its request is refused. */
  readonly bulkBytesMax: number;
  /** A request with more arguments is a protocol error. */
  readonly argumentsMax: number;
  /** A request with a larger total size is read, discarded and refused. */
  readonly requestBytesMax: number;
  /** A longer line (an inline request or a length header) is a protocol error. */
  readonly lineBytesMax: number;
  /** Reading from a connection pauses while it has this many unanswered requests. */
  readonly unansweredMax: number;
  /** Reading also pauses while the unanswered requests total this many bytes. */
  readonly unansweredBytesMax: number;
  /** Execution pauses while this many reply bytes are unsent. */
  readonly unsentBytesMax: number;
  /**
   * A connection with more unsent bytes is closed. A single large reply, or published messages, can reach
   * this limit.
   */
  readonly outputBytesMax: number;
  /** The limit on unsent pub/sub messages, like `client-output-buffer-limit pubsub`. */
  readonly pubsubOutputBytesMax: number;
  /** The time allowed from a request's first byte to its last. */
  readonly requestTimeoutMs: number;
  /** The longest pause allowed between the bytes of an incomplete request. */
  readonly requestStalledMs: number;
  /** How long a client may take to authenticate where a password is set. */
  readonly authenticationTimeoutMs: number;
  /** How often the three timeouts above are checked. */
  readonly timeoutCheckMs: number;
  /** How long operations in flight may take to finish when the server closes. */
  readonly closeTimeoutMs: number;
  /** How long an idle connection stays open after the server has begun to close. */
  readonly closeGraceMs: number;
  /** How long a client may take to read the last reply after a protocol error. */
  readonly lingerMs: number;
}

const mib = 1024 * 1024;

/** Approximate memory overhead of an argument while its request is queued or executing. */
export const argumentBytes = 256;

/** The approximate limit on key bytes hashed in one tick. Computing their slots takes a few milliseconds. */
export const keyBytesMax: number = 2 * mib;

export const defaultRedisLimits: RedisLimits = {
  clientsMax: 10_000,
  protocolBulkBytesMax: 512 * mib,
  bulkBytesMax: valueSizeBytesMax,
  argumentsMax: 1_048_576,
  requestBytesMax: 128 * mib,
  lineBytesMax: 64 * 1024,
  unansweredMax: 4_096,
  unansweredBytesMax: 4 * mib,
  unsentBytesMax: mib,
  outputBytesMax: 256 * mib,
  pubsubOutputBytesMax: 32 * mib,
  requestTimeoutMs: 120_000,
  requestStalledMs: 30_000,
  authenticationTimeoutMs: 30_000,
  timeoutCheckMs: 5_000,
  closeTimeoutMs: 2_000,
  closeGraceMs: 250,
  lingerMs: 2_000,
};

/** Leaves time to roll a script back before the requests that wait for it reach their deadline. */
export function defaultScriptTimeoutMs(requestDeadlineMs: number): number {
  return Math.round(0.8 * requestDeadlineMs);
}

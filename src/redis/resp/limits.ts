/** The bounds of the Redis door. */
import { valueSizeBytesMax } from "../../cache/keyspace/limits.ts";

export interface RedisLimits {
  /** Connections at one time. A further one takes the place of one that has sent nothing yet, or is told so and closed, as by Redis. */
  readonly clientsMax: number;
  /** A longer bulk string breaks the protocol, as with Redis's `proto-max-bulk-len`. */
  readonly protocolBulkBytesMax: number;
  /** A longer bulk string is read to its end, without being kept, and its request is refused. */
  readonly bulkBytesMax: number;
  /** A request of more arguments breaks the protocol. */
  readonly argumentsMax: number;
  /** A request that is larger in all is read to its end, without being kept, and refused. */
  readonly requestBytesMax: number;
  /** A longer line (an inline request, or a length) breaks the protocol. */
  readonly lineBytesMax: number;
  /** Nothing more is read from a connection that has so many requests unanswered, until there are fewer. */
  readonly unansweredMax: number;
  /** The same for the bytes of those requests. */
  readonly unansweredBytesMax: number;
  /** No further request is carried out while so many bytes of replies are unsent. */
  readonly unsentBytesMax: number;
  /** Beyond this many unsent bytes a connection is closed: a single reply, or published messages, can make them. */
  readonly outputBytesMax: number;
  /** How many bytes of published messages may be unsent; as `client-output-buffer-limit pubsub`. */
  readonly pubsubOutputBytesMax: number;
  /** From a request's first byte to its last. */
  readonly requestTimeoutMs: number;
  /** How long a request that has begun may stay without a further byte. */
  readonly requestStalledMs: number;
  /** How long a client may take to authenticate where a password is set. */
  readonly authenticationTimeoutMs: number;
  /** How often the three time-outs above are looked at. */
  readonly timeoutCheckMs: number;
  /** How long an operation may wait that is under way when the door closes. */
  readonly closeTimeoutMs: number;
  /** A connection without anything under way stays open so long after the door was told to close. */
  readonly closeGraceMs: number;
  /** How long a connection whose protocol was broken may take to read the last reply. */
  readonly lingerMs: number;
}

const mib = 1024 * 1024;

/** What an argument takes beside its own bytes while its request is carried out, or waits for that: about so much. */
export const argumentBytes = 256;

/** Keys that are looked at in one turn have about so many bytes at most: to find their slots takes some milliseconds. */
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

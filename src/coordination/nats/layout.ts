/**
 * A bucket much as NATS lays it out (ADR-8), so that the `nats kv` tool can read it: one stream `KV_<bucket>`, one
 * subject per key, a removal as a message with a `KV-Operation` header. Beyond that the subjects carry a token that is
 * drawn whenever the stream is made: a write that was meant for a stream which is gone finds no stream that takes it,
 * whatever revision it expects. (A first sequence for a new stream would do too, but nats-server has that from 2.10 on.)
 */
import {
  DiscardPolicy,
  RetentionPolicy,
  StorageType,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import { type MsgHdrs, nanos } from "@nats-io/transport-node";
import { RingcacheError } from "../../base/errors.ts";
import { type BucketOptions, quietPrefix } from "../coordination.ts";

/** A message that a node may have to send: a table of the most partitions, or what a Redis client publishes. */
export const payloadBytesMin = 1024 * 1024;

export const operationHeader = "KV-Operation";
/** Set by nats-server 2.11 and later on the marker that it leaves for an expired message. */
const markerReasonHeader = "Nats-Marker-Reason";

export function streamOf(bucket: string): string {
  return `KV_${bucket}`;
}

/** One life of a bucket: from when its stream was made until that is gone. */
export interface StreamLife {
  /** What every subject begins with, the dot included. */
  readonly prefix: string;
  /** The same for all who see this stream, and no other stream's. */
  readonly generation: string;
}

export function lifeOf(bucket: string, info: StreamInfo): StreamLife {
  // A bucket that somebody made with the `nats` tool has no token; the time of its making still tells it from others.
  const subject = info.config.subjects?.[0] ?? `$KV.${bucket}.>`;
  return { prefix: subject.slice(0, -1), generation: `${subject} ${info.created}` };
}

/** For accounts that ask for a limit: far above what the records of a thousand nodes and the largest table take. */
export const bucketBytesMax = 32 * 1024 * 1024;

/** The stream that is made for a bucket; its subjects have the token in them. */
export function streamConfigOf(bucket: string, token: string, { ttlMs = 0 }: BucketOptions) {
  return {
    name: streamOf(bucket),
    subjects: [`$KV.${bucket}.${token}.>`],
    retention: RetentionPolicy.Limits,
    storage: StorageType.File,
    discard: DiscardPolicy.New,
    max_msgs_per_subject: 1,
    max_age: nanos(ttlMs),
    allow_rollup_hdrs: true,
    deny_delete: true,
    // A replica that answers by itself may be behind; reads go to the leader.
    allow_direct: false,
  } satisfies Partial<StreamConfig>;
}

/** Throws COORDINATION_REFUSED if the stream that has the bucket's name can't be used as it, and says why. */
export function requireUsable(bucket: string, { config }: StreamInfo, options: BucketOptions): void {
  const faults = faultsOf(bucket, config, options).join("; ");
  if (faults === "") return;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    `The stream ${streamOf(bucket)} in NATS can't be used: ${faults}. Delete it or change it with the \`nats\` tool, or choose another \`--platform\`.`,
  );
}

/** By what the stream would lose, keep or refuse what it must not. Replicas, compression and the like are its owner's choice. */
function faultsOf(bucket: string, config: StreamConfig, { ttlMs = 0 }: BucketOptions): string[] {
  const { subjects = [], max_age: age, max_bytes: bytes, max_msg_size: messageBytes = -1 } = config;
  const [subject = ""] = subjects;
  const isOwnSubject =
    subjects.length === 1 && subject.startsWith(`$KV.${bucket}.`) && subject.endsWith(".>");
  const isMirror = config.mirror !== undefined;
  const checks: [isFault: boolean, text: string][] = [
    [isMirror, "it mirrors another stream"],
    [!isMirror && !isOwnSubject, `its subjects are ${subjects.join(", ")} instead of $KV.${bucket}.>`],
    [(config.sources ?? []).length > 0, "it copies from other streams"],
    [config.sealed, "it is sealed"],
    [config.no_ack === true, "no_ack is set"],
    [config.retention !== RetentionPolicy.Limits, `retention is ${config.retention} instead of limits`],
    [config.storage !== StorageType.File, `storage is ${config.storage} instead of file`],
    [
      config.max_msgs_per_subject !== 1,
      `max_msgs_per_subject is ${config.max_msgs_per_subject} instead of 1`,
    ],
    [config.discard_new_per_subject === true, "discard_new_per_subject is set"],
    [config.max_msgs > 0, `max_msgs is ${config.max_msgs} instead of -1`],
    [age > 0 && age !== nanos(ttlMs), `max_age is ${age / 1e9} s instead of 0`],
    [
      bytes > 0 && bytes < bucketBytesMax,
      `max_bytes is ${bytes} instead of -1 or at least ${bucketBytesMax}`,
    ],
    [bytes > 0 && config.discard !== DiscardPolicy.New, `discard is ${config.discard} instead of new`],
    [messageBytes > 0 && messageBytes < payloadBytesMin, `max_msg_size is ${messageBytes} instead of -1`],
  ];
  return checks.filter(([isFault]) => isFault).map(([, text]) => text);
}

/** Dots separate subject tokens, which may not be empty; a key may hold them anywhere. A slash occurs in no key. Quiet keys have a token more. */
export function subjectOf(life: StreamLife, key: string): string {
  const quiet = key.startsWith(quietPrefix) ? quietPrefix : "";
  return life.prefix + quiet + key.slice(quiet.length).replaceAll(".", "/");
}

/** The subjects of all keys that aren't quiet. */
export function watchedSubjects({ prefix }: StreamLife): string {
  return `${prefix}*`;
}

export function keyOf(life: StreamLife, subject: string): string {
  return subject.slice(life.prefix.length).replaceAll("/", ".");
}

/** Whether the message says that the key has no value any more. */
export function isMarker(headers: MsgHdrs | undefined): boolean {
  if (headers === undefined) return false;
  const operation = headers.get(operationHeader);
  return operation === "DEL" || operation === "PURGE" || headers.has(markerReasonHeader);
}

/**
 * `$JS.ACK.<stream>.<consumer>.<deliveries>.<revision>.<delivery>.<time>.<pending>`; newer servers put a domain and an
 * account before the stream and a random token at the end.
 */
export function parseReply(reply: string): { revision: number; delivery: number; pending: number } {
  const tokens = reply.split(".");
  const at = tokens.length === 9 ? 5 : 7;
  return { revision: Number(tokens[at]), delivery: Number(tokens[at + 1]), pending: Number(tokens[at + 3]) };
}

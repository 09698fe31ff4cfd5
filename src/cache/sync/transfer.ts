/**
 * How a member gets a copy: {@link fill} makes one from nothing while the partition is served, {@link resume} takes over one
 * that it had as a backup of the owner before. One attempt is one session; whatever goes wrong ends it.
 */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Peers } from "../../peers/peers.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { aboutOf } from "../../ring/partition-map/partition-map.ts";
import { recoveryLevel } from "../../ring/partition-map/position.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { noBytes } from "../keyspace/limits.ts";
import type { History } from "../partition/history.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { ReplicaStream } from "../replication/replica-stream.ts";
import type { Pace } from "./pace.ts";
import {
  decodePosition,
  encodeAncestry,
  encodeBegin,
  encodeBorn,
  encodeFinal,
  encodeFixed,
  encodeLegacyBegin,
  encodeMessage,
  encodeSize,
  headerBytes,
  noRoom,
  Position,
  RecordBatch,
  reserveLevel,
  type TransferMessage,
  TransferStage,
  writeHeader,
  yes,
} from "./transfer-wire.ts";

const chunkBytes = 64 * 1024;
/** What larger images were sent in isn't kept. */
const spareBytesMax = 2 * chunkBytes;
const messageTimeoutMs = 5_000;
const resumeTimeoutMs = 1_000;
const retryMs = 10;
const changedAtOnce = 4_096;
/** Until a member is asked again whether its disk has the copy. */
const savedAgainMs = 20;

/** What the making of copies has moved between nodes. */
export class CopyTraffic {
  sentBytes = 0;
  receivedBytes = 0;
  /** Of copies for members that had one from before. */
  readonly rejoins = { delta: { count: 0, sentBytes: 0 }, fill: { count: 0, sentBytes: 0 } };
}

export interface TransferOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly owned: OwnedPartition;
  readonly stream: ReplicaStream;
  /** Of all fills of this node. */
  readonly pace: Pace;
  readonly traffic: CopyTraffic;
}

/**
 * Resolves when the stream's member has everything, and from that turn on is required. Rejects if it can't be reached,
 * refuses, or the stream is closed.
 */
export async function fill(options: TransferOptions): Promise<void> {
  try {
    await copyAll(options);
  } finally {
    options.stream.link.fillWindow.wake();
  }
}

/** Reserves memory on the member before a {@link fill}. Rejects with MEMORY_FULL if it has no room. */
export async function reserve(options: TransferOptions): Promise<void> {
  const { peers, owned, stream } = options;
  const { to, session } = stream;
  if (aboutOf(to).level < reserveLevel) return;
  const { partition, since } = owned;
  const { replicaBytes, exemptBytes } = owned.data.store;
  const body = encodeSize({ sizeBytes: replicaBytes, exemptBytes });
  const question = encodeMessage({ step: TransferStage.reserve, partition, since, session, body });
  if ((await peers.requestPromise(to, PeerKind.handoff, question, messageTimeoutMs)).equals(noRoom))
    throw noRoomError(options);
}

function noRoomError({ owned, stream }: TransferOptions): RingcacheError {
  return new RingcacheError("MEMORY_FULL", `${stream.to.id} has no room for partition ${owned.partition}`);
}

async function copyAll(options: TransferOptions): Promise<void> {
  const { owned, stream } = options;
  const { store, receipts, clockOffsetMs, history } = owned.data;
  // A node that was stopped a moment ago lacks little. The offer also tells a future owner the partition's ancestors.
  const takesOffer = hasDisk(stream.to) || aboutOf(stream.to).level >= recoveryLevel;
  const before = takesOffer && history !== undefined ? await offered(options, history) : "none";
  const found = typeof before === "object" ? before : undefined;
  const removed = found && history?.removals.after(found.lsn);
  const snapshot = new Snapshot(options);
  const nowMs = options.runtime.wallMs() + clockOffsetMs;
  // A member without `about` may run 0.1.0.
  const encode = stream.to.about === undefined ? encodeLegacyBegin : encodeBegin;
  const begin = encode({
    lsn: owned.data.lsn,
    seed: store.seed,
    nowMs,
    clockOffsetMs,
    entries: store.size,
    lineage: history?.lineage,
  });
  snapshot.send(removed === undefined ? TransferStage.begin : TransferStage.beginAgain, begin);
  // From this turn on every write goes there too, behind what was sent before it.
  stream.startAt(owned.data.lsn);
  for (const encoded of receipts.encode()) snapshot.receipts(encoded);
  if (store.invalidations.last !== 0 && !mutants.fillWithoutTags) {
    snapshot.invalidations(store.invalidations.encode());
  }
  snapshot.flush();
  // Both have what their entries are at their moment; whatever changes later comes as a write, behind it.
  if (removed === undefined) await sendAll(store, snapshot);
  else await sendChanged(store, snapshot, found!.lsn, [...removed, ...found!.keys]);
  await snapshot.final();
  if (before !== "none") snapshot.rejoined(removed === undefined ? "fill" : "delta");
  stream.required = true;
  // What the snapshot has must be on the other backups too: this copy names no keys of before it as being in doubt, so as
  // the next owner's it could not tell the others what they lack.
  const { lsn } = owned.data;
  // And it must have what was settled without it: that has been acknowledged, but may still be on its way to here.
  const has = (): boolean => stream.acked >= lsn && owned.settled >= lsn;
  const settled = await owned.until(() => stream.closed || stream.broken || has());
  if (!settled || stream.closed || stream.broken)
    throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  // Whoever the table names has everything on its disk: a cluster that was stopped begins with what those have.
  if (hasDisk(stream.to)) await saved(options);
}

async function sendAll(store: PartitionStore, snapshot: Snapshot): Promise<void> {
  for (let cursor = 0; cursor < cursorEnd; ) {
    const { image, next } = store.image(cursor, chunkBytes, snapshot.space);
    await snapshot.image(image);
    cursor = next;
  }
}

/** What has become of those keys, and of the entries that writes after `lsn` have stored. */
async function sendChanged(
  store: PartitionStore,
  snapshot: Snapshot,
  lsn: number,
  keys: readonly Buffer[],
): Promise<void> {
  for (const key of keys) if (snapshot.entry(store, key)) await snapshot.records();
  for (let cursor = 0; cursor < cursorEnd; ) {
    const changed: Buffer[] = [];
    cursor = store.changedAfter(lsn, cursor, changedAtOnce, (key) => changed.push(Buffer.from(key)));
    for (const key of changed) if (snapshot.entry(store, key)) await snapshot.records();
    await snapshot.records();
  }
}

/** The copy that the member has from before its start: up to which write it is the same, and what it has changed since. */
async function offered(
  { peers, owned, stream }: TransferOptions,
  history: History,
): Promise<{ lsn: number; keys: Buffer[] } | "forgotten" | "none"> {
  const { partition, since } = owned;
  const body = encodeAncestry(history, aboutOf(stream.to).level);
  const question = encodeMessage({
    step: TransferStage.offer,
    partition,
    since,
    session: stream.session,
    body,
  });
  const answer = await peers.requestPromise(stream.to, PeerKind.handoff, question, messageTimeoutMs);
  if (answer[0] === Position.known) return decodePosition(answer);
  return answer[0] === Position.forgotten ? "forgotten" : "none";
}

async function saved({ peers, owned, stream, runtime }: TransferOptions): Promise<void> {
  const { partition, since } = owned;
  const { session, to } = stream;
  const question = encodeMessage({ step: TransferStage.saved, partition, since, session, body: noBytes });
  while (!(await peers.requestPromise(to, PeerKind.handoff, question, messageTimeoutMs)).equals(yes)) {
    await sleep(runtime, savedAgainMs);
    if (stream.closed || stream.broken) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  }
}

/** The messages of one fill that aren't writes. */
class Snapshot {
  readonly #options: TransferOptions;
  readonly #batch = new RecordBatch();
  /** What images were sent in, and can be again. */
  readonly #spare: Buffer[] = [];
  #checksum = 0;
  #sentBytes = 0;
  #unconfirmedBytes = 0;
  #failure: Error | undefined;
  /** When the work of this turn began. */
  #fromMs: number;

  constructor(options: TransferOptions) {
    this.#options = options;
    this.#fromMs = options.runtime.monotonicMs();
  }

  receipts(encoded: Buffer): void {
    this.#batch.receipts(encoded);
    if (this.#batch.sizeBytes >= chunkBytes) this.flush();
  }

  invalidations(encoded: Buffer): void {
    this.#batch.invalidations(encoded);
  }

  /** What has become of the key. Whether there is enough for a message. */
  entry(store: PartitionStore, key: Buffer): boolean {
    const entry = store.peek(key, Number.NEGATIVE_INFINITY);
    if (entry === undefined) this.#batch.delete(key);
    else this.#batch.set(key, entry);
    return this.#batch.sizeBytes >= chunkBytes;
  }

  /**
   * For the next image: behind room for the header of its message, so that it isn't copied on its way to the socket. The bytes are used again: tens of
   * megabytes of garbage outside V8's heap have it stop this node to collect all of it.
   */
  readonly space = (sizeBytes: number): Buffer => {
    const messageBytes = headerBytes + sizeBytes;
    const spare = this.#spare.pop();
    const fits = spare !== undefined && spare.length >= messageBytes;
    const bytes = fits ? spare : Buffer.allocUnsafeSlow(Math.max(messageBytes, headerBytes + chunkBytes));
    return bytes.subarray(headerBytes, messageBytes);
  };

  /** In its {@link space}. */
  async image(image: Buffer): Promise<void> {
    this.#checksum = crc32(image, this.#checksum);
    const bytes = Buffer.from(image.buffer);
    const message = bytes.subarray(0, headerBytes + image.length);
    // Who has answered has all of it.
    const answered = (): void => {
      if (bytes.length <= spareBytesMax) this.#spare.push(bytes);
    };
    this.#send(writeHeader(message, this.#headerOf(TransferStage.image)), answered);
    await this.#rest();
  }

  async records(): Promise<void> {
    this.flush();
    await this.#rest();
  }

  /** Requests get their turns, and the receiver the time to keep up. */
  async #rest(): Promise<void> {
    const { pace, stream } = this.#options;
    pace.worked(this.#fromMs);
    await stream.link.fillWindow.enter();
    await pace.turn();
    stream.link.fillWindow.leave(this.#isOver);
    this.#check();
    this.#fromMs = this.#options.runtime.monotonicMs();
  }

  async final(): Promise<void> {
    const { owned, stream } = this.#options;
    this.flush();
    await this.#until(() => this.#unconfirmedBytes === 0);
    // The writes so far arrive before the message that counts them.
    stream.link.flush();
    const { store, lsn, born } = owned.data;
    const { settled } = owned;
    const final = { lsn, entries: store.size, checksum: this.#checksum, settled, born };
    this.send(TransferStage.final, encodeFinal(final));
    await this.#until(() => this.#unconfirmedBytes === 0);
  }

  /** The member had a copy from before. */
  rejoined(by: "delta" | "fill"): void {
    const rejoins = this.#options.traffic.rejoins[by];
    rejoins.count++;
    rejoins.sentBytes += this.#sentBytes;
  }

  flush(): void {
    if (this.#batch.sizeBytes === 0) return;
    const records = this.#batch.take();
    this.#checksum = crc32(records, this.#checksum);
    this.send(TransferStage.records, records);
  }

  send(step: number, body: Buffer): void {
    this.#send(encodeMessage({ ...this.#headerOf(step), body }));
  }

  #headerOf(step: number): Omit<TransferMessage, "body"> {
    const { owned, stream } = this.#options;
    return { step, partition: owned.partition, since: owned.since, session: stream.session };
  }

  #send(message: Buffer, answered?: () => void): void {
    const { peers, owned, stream, traffic } = this.#options;
    this.#unconfirmedBytes += message.length;
    traffic.sentBytes += message.length;
    this.#sentBytes += message.length;
    const left = stream.link.fillWindow.sent(message.length);
    const ended = (isAnswered: boolean): void => {
      this.#unconfirmedBytes -= message.length;
      left(isAnswered);
      owned.progressed();
    };
    const reply = (answer: Buffer): void => {
      if (answer.equals(noRoom)) this.#failure ??= noRoomError(this.#options);
      else if (!answer.equals(yes)) {
        const why = `${stream.to.id} rejected step ${message[0]} of the replica sync`;
        this.#failure ??= new RingcacheError("LINK_LOST", why);
      }
      answered?.();
      ended(true);
    };
    const failed = (error: Error): void => {
      this.#failure ??= error;
      ended(false);
    };
    peers.call(stream.to, PeerKind.handoff, message, messageTimeoutMs, { reply, failed }, true);
  }

  async #until(holds: () => boolean): Promise<void> {
    const { owned } = this.#options;
    const open = await owned.until(() => this.#isOver || holds());
    this.#check();
    if (!open) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  }

  get #isOver(): boolean {
    const { stream } = this.#options;
    return this.#failure !== undefined || stream.closed || stream.broken;
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isOver) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  }
}

/**
 * Brings a backup of the owner before to this owner's state, before the partition is served here. Both have all that was
 * acknowledged, and each may have writes beyond that which the other lacks: the keys of those get what this owner has.
 * Tries until it succeeds, the stream is closed, or the backup says that it has no copy, which makes the stream `broken`.
 */
export async function resume(options: TransferOptions): Promise<void> {
  const { stream, runtime } = options;
  while (!stream.closed && !stream.broken) {
    try {
      if (await attempt(options)) return;
    } catch {
      // It can't be reached just now: either it will be again, or it leaves the table.
    }
    await sleep(runtime, retryMs * (1 + runtime.random()));
  }
}

async function attempt({ peers, owned, stream }: TransferOptions): Promise<boolean> {
  const { partition, since, data } = owned;
  const { session, to } = stream;
  const ask = (step: number, body: Buffer): Promise<Buffer> => {
    const message = encodeMessage({ step, partition, since, session, body });
    return peers.requestPromise(to, PeerKind.handoff, message, resumeTimeoutMs);
  };
  const answer = await ask(TransferStage.resume, encodeBorn(data.born ?? since));
  if (stream.closed) return false;
  if (answer[0] === Position.none || answer[0] === Position.known) stream.readGrant.resumed();
  if (answer[0] === Position.none) {
    stream.refused();
    return false;
  }
  if (answer[0] !== Position.known) return false;
  const { lsn, keys } = decodePosition(answer);
  if (lsn !== data.lsn) {
    let sent = 0;
    for (const body of fixes(owned, keys)) {
      if (!(await ask(TransferStage.fix, body)).equals(yes)) return false;
      sent++;
      // What is owned no more has nothing under any key.
      if (stream.closed) return false;
    }
    const fixed = encodeFixed({ lsn: data.lsn, fixes: sent });
    if (!(await ask(TransferStage.fixed, fixed)).equals(yes)) return false;
  } else if (hasDisk(to) && aboutOf(to).level >= recoveryLevel) {
    // Not awaited: the first write tells the copy the same.
    ask(TransferStage.matched, noBytes).catch(() => undefined);
  }
  if (stream.closed) return false;
  stream.startAt(data.lsn);
  owned.progressed();
  return true;
}

/** What this owner has under the keys on which the two copies may differ, and all that it knows of answered writes. */
function* fixes({ data, tail }: OwnedPartition, keys: readonly Buffer[]): Generator<Buffer> {
  const batch = new RecordBatch();
  for (const encoded of data.receipts.encode()) batch.receipts(encoded);
  const { invalidations } = data.store;
  if (invalidations.last !== 0 && !mutants.fixWithoutTags) batch.invalidations(invalidations.encode());
  for (const key of [...tail, ...keys]) {
    const entry = data.store.peek(key, Number.NEGATIVE_INFINITY);
    if (entry === undefined) batch.delete(key);
    else batch.set(key, entry);
    if (batch.sizeBytes >= chunkBytes) yield batch.take();
  }
  if (batch.sizeBytes > 0) yield batch.take();
}

/**
 * The owner's side of replica syncs. {@link syncReplica} creates a replica while the partition keeps serving,
 * and {@link resume} takes over a replica of the previous owner. Each attempt is one session, and any failure
 * ends it.
 */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import type { Peers } from "../../peers/peers.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { ReplicaStream } from "../partition/followers/replica-stream.ts";
import type { History } from "../partition/history.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { ReplicaLink } from "./replica-link.ts";
import type { SyncScheduler } from "./sync-scheduler.ts";
import {
  decodePosition,
  encodeAncestry,
  encodeBegin,
  encodeDataEpoch,
  encodeFinal,
  encodeFixed,
  encodeMessage,
  encodeSize,
  headerBytes,
  noRoom,
  Position,
  RecordBatch,
  type TransferMessage,
  TransferStage,
  writeHeader,
  yes,
} from "./transfer-wire.ts";

const chunkBytes = 64 * 1024;
/** Larger image buffers are not reused. */
const spareBytesMax = 2 * chunkBytes;
const messageTimeoutMs = 5_000;
const resumeTimeoutMs = 1_000;
const retryMs = 10;
const changedAtOnce = 4_096;
/** The interval for polling whether a member has saved the replica to its disk. */
const savedPollMs = 20;

/** Counts the traffic of replica syncs. */
export class SyncTraffic {
  sentBytes = 0;
  receivedBytes = 0;
  /** Syncs to members that had a retained replica, split into delta syncs and full syncs. */
  readonly rejoins = { delta: { count: 0, sentBytes: 0 }, fill: { count: 0, sentBytes: 0 } };
}

export interface TransferOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly owned: OwnedPartition;
  readonly stream: ReplicaStream;
  readonly link: ReplicaLink;
  readonly writeClock?: { readonly latestUs: number };
  /** Shared by all of this node's syncs. */
  readonly scheduler: SyncScheduler;
  readonly traffic: SyncTraffic;
}

/**
 * Syncs a replica. Resolves when the member has all data, by which time writes require it. Rejects if the
 * member is unreachable or refuses, or if the stream is closed.
 */
export async function syncReplica(options: TransferOptions): Promise<void> {
  try {
    await runSync(options);
  } finally {
    options.link.syncWindow.wake();
  }
}

/** Reserves memory on the member before {@link syncReplica}. Rejects with MEMORY_FULL if it has no room. */
export async function reserve(options: TransferOptions): Promise<void> {
  const { peers, owned, stream } = options;
  const { to, session } = stream;
  const { partition, ownershipEpoch } = owned;
  const { replicaBytes, exemptBytes } = owned.data.store;
  const body = encodeSize({ sizeBytes: replicaBytes, exemptBytes });
  const question = encodeMessage({ step: TransferStage.reserve, partition, ownershipEpoch, session, body });
  if ((await peers.requestPromise(to, PeerKind.handoff, question, messageTimeoutMs)).equals(noRoom))
    throw noRoomError(options);
}

function noRoomError({ owned, stream }: TransferOptions): RingcacheError {
  return new RingcacheError("MEMORY_FULL", `${stream.to.id} has no room for partition ${owned.partition}`);
}

async function runSync(options: TransferOptions): Promise<void> {
  const { owned, stream } = options;
  const { store, dedupRecords, clockOffsetMs, history } = owned.data;
  // A recently stopped node needs only a delta. The offer also gives a future owner the partition's
  // ancestors.
  const before = history !== undefined ? await offered(options, history) : "none";
  const found = typeof before === "object" ? before : undefined;
  const removed = found && history?.removals.after(found.lsn);
  const snapshot = new Snapshot(options);
  const nowMs = options.runtime.wallMs() + clockOffsetMs;
  const begin = encodeBegin({
    lsn: owned.data.lsn,
    seed: store.seed,
    nowMs,
    clockOffsetMs,
    entries: store.size,
    replicationId: history?.replicationId,
    latestWriteUs: options.writeClock?.latestUs,
  });
  snapshot.send(removed === undefined ? TransferStage.begin : TransferStage.beginDelta, begin);
  // From this tick on, every write is also sent to the member, after the messages sent before it.
  stream.startAt(owned.data.lsn);
  for (const encoded of dedupRecords.encode()) snapshot.dedupRecords(encoded);
  if (store.invalidations.last !== 0) {
    snapshot.invalidations(store.invalidations.encode());
  }
  snapshot.flush();
  // Both paths send each entry's current state. Later changes follow as writes.
  if (removed === undefined) await sendAll(store, snapshot);
  else await sendChanged(store, snapshot, found!.lsn, [...removed, ...found!.keys]);
  await snapshot.final();
  if (before !== "none") snapshot.rejoined(removed === undefined ? "fill" : "delta");
  stream.becomeCandidate();
  // Wait until the snapshot's writes are on the other replicas too. This replica's tail doesn't cover those
  // writes, so if it became the owner, it couldn't repair replicas that lack them.
  const { lsn } = owned.data;
  // Also wait for the writes that were committed without this replica. They are acknowledged, but may still
  // be in flight to it.
  const has = (): boolean => stream.acked >= lsn && owned.committedLsn >= lsn;
  const isOwned = await owned.until(() => stream.hasEnded || has());
  if (!isOwned || stream.hasEnded) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  // Every replica in the map must have the whole partition on its disk, because a stopped cluster restarts
  // from those disks.
  if (hasDisk(stream.to)) await saved(options);
}

async function sendAll(store: PartitionStore, snapshot: Snapshot): Promise<void> {
  for (let cursor = 0; cursor < cursorEnd;) {
    const { image, next } = store.image(cursor, chunkBytes, snapshot.allocate);
    await snapshot.image(image);
    cursor = next;
  }
}

/** Sends the current state of `keys`, and of all entries written after `lsn`. */
async function sendChanged(
  store: PartitionStore,
  snapshot: Snapshot,
  lsn: number,
  keys: readonly Buffer[],
): Promise<void> {
  for (const key of keys) if (snapshot.entry(store, key)) await snapshot.records();
  for (let cursor = 0; cursor < cursorEnd;) {
    const changed: Buffer[] = [];
    cursor = store.changedAfter(lsn, cursor, changedAtOnce, (key) => changed.push(Buffer.from(key)));
    for (const key of changed) if (snapshot.entry(store, key)) await snapshot.records();
    await snapshot.records();
  }
}

/**
 * Asks the member for its retained replica. Returns the last common LSN, and the keys that the replica has
 * changed since.
 */
async function offered(
  { peers, owned, stream }: TransferOptions,
  history: History,
): Promise<{ lsn: number; keys: Buffer[] } | "forgotten" | "none"> {
  const { partition, ownershipEpoch } = owned;
  const body = encodeAncestry(history);
  const question = encodeMessage({
    step: TransferStage.offer,
    partition,
    ownershipEpoch,
    session: stream.session,
    body,
  });
  const answer = await peers.requestPromise(stream.to, PeerKind.handoff, question, messageTimeoutMs);
  if (answer[0] === Position.known) return decodePosition(answer);
  return answer[0] === Position.forgotten ? "forgotten" : "none";
}

async function saved({ peers, owned, stream, runtime }: TransferOptions): Promise<void> {
  const { partition, ownershipEpoch } = owned;
  const { session, to } = stream;
  const question = encodeMessage({
    step: TransferStage.saved,
    partition,
    ownershipEpoch,
    session,
    body: noBytes,
  });
  while (!(await peers.requestPromise(to, PeerKind.handoff, question, messageTimeoutMs)).equals(yes)) {
    await sleep(runtime, savedPollMs);
    if (stream.hasEnded) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  }
}

/** Sends the messages of one sync, apart from the writes. */
class Snapshot {
  readonly #options: TransferOptions;
  readonly #batch = new RecordBatch();
  /** Image buffers that can be reused. */
  readonly #spare: Buffer[] = [];
  #checksum = 0;
  #sentBytes = 0;
  #unconfirmedBytes = 0;
  #failure: Error | undefined;
  /** When the work on the current chunk began. */
  #fromMs: number;

  constructor(options: TransferOptions) {
    this.#options = options;
    this.#fromMs = options.runtime.monotonicMs();
  }

  dedupRecords(encoded: Buffer): void {
    this.#batch.dedupRecords(encoded);
    if (this.#batch.sizeBytes >= chunkBytes) this.flush();
  }

  invalidations(encoded: Buffer): void {
    this.#batch.invalidations(encoded);
  }

  /** Adds the key's current value, or its deletion. Returns whether there are enough records for a message. */
  entry(store: PartitionStore, key: Buffer): boolean {
    const entry = store.peek(key, Number.NEGATIVE_INFINITY);
    if (entry === undefined) this.#batch.delete(key);
    else this.#batch.set(key, entry);
    return this.#batch.sizeBytes >= chunkBytes;
  }

  /**
   * Returns a buffer for the next image. It has room for the message header in front, so the image isn't
   * copied on its way to the socket. Buffers are reused, because tens of megabytes of off-heap garbage make
   * V8 pause the node for a full collection.
   */
  readonly allocate = (sizeBytes: number): Buffer => {
    const messageBytes = headerBytes + sizeBytes;
    const spare = this.#spare.pop();
    const fits = spare !== undefined && spare.length >= messageBytes;
    const bytes = fits ? spare : Buffer.allocUnsafeSlow(Math.max(messageBytes, headerBytes + chunkBytes));
    return bytes.subarray(headerBytes, messageBytes);
  };

  /** `image` must be in a buffer from {@link allocate}. */
  async image(image: Buffer): Promise<void> {
    this.#checksum = crc32(image, this.#checksum);
    const bytes = Buffer.from(image.buffer);
    const message = bytes.subarray(0, headerBytes + image.length);
    // A reply proves that the whole message has arrived, so the buffer can be reused.
    const answered = (): void => {
      if (bytes.length <= spareBytesMax) this.#spare.push(bytes);
    };
    this.#send(writeHeader(message, this.#headerOf(TransferStage.image)), answered);
    await this.#throttle();
  }

  async records(): Promise<void> {
    this.flush();
    await this.#throttle();
  }

  /** Yields to requests, and lets the receiver catch up. */
  async #throttle(): Promise<void> {
    const { link, scheduler } = this.#options;
    scheduler.worked(this.#fromMs);
    await link.syncWindow.enter();
    await scheduler.acquire();
    link.syncWindow.leave(this.#isOver);
    this.#check();
    this.#fromMs = this.#options.runtime.monotonicMs();
  }

  async final(): Promise<void> {
    const { link, owned } = this.#options;
    this.flush();
    await this.#until(() => this.#unconfirmedBytes === 0);
    // The writes so far must arrive before the final message, whose counts include them.
    link.flush();
    const { store, lsn, dataEpoch } = owned.data;
    const { committedLsn } = owned;
    const final = { lsn, entries: store.size, checksum: this.#checksum, committedLsn, dataEpoch };
    this.send(TransferStage.final, encodeFinal(final));
    await this.#until(() => this.#unconfirmedBytes === 0);
  }

  /** Counts a sync to a member that had a retained replica. */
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
    return {
      step,
      partition: owned.partition,
      ownershipEpoch: owned.ownershipEpoch,
      session: stream.session,
    };
  }

  #send(message: Buffer, answered?: () => void): void {
    const { link, peers, owned, stream, traffic } = this.#options;
    this.#unconfirmedBytes += message.length;
    traffic.sentBytes += message.length;
    this.#sentBytes += message.length;
    const left = link.syncWindow.sent(message.length);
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
    return this.#failure !== undefined || stream.hasEnded;
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isOver) throw new RingcacheError("CLOSED", "the replica sync was cancelled");
  }
}

/**
 * Repairs a replica of the previous owner, before this node serves the partition. Both have all acknowledged
 * writes, but each may have further writes that the other lacks. For the keys of those writes, the replica
 * adopts this owner's values.
 *
 * Retries until it succeeds, the stream is closed, or the member reports that it has no replica, which breaks
 * the stream.
 */
export async function resume(options: TransferOptions): Promise<void> {
  const { stream, runtime } = options;
  while (!stream.hasEnded) {
    try {
      if (await attempt(options)) return;
    } catch {
      // The member is unreachable. Keep retrying until it recovers or leaves the map.
    }
    await sleep(runtime, retryMs * (1 + runtime.random()));
  }
}

async function attempt({ peers, owned, stream }: TransferOptions): Promise<boolean> {
  const { partition, ownershipEpoch, data } = owned;
  const { session, to } = stream;
  const ask = (step: number, body: Buffer): Promise<Buffer> => {
    const message = encodeMessage({ step, partition, ownershipEpoch, session, body });
    return peers.requestPromise(to, PeerKind.handoff, message, resumeTimeoutMs);
  };
  const answer = await ask(TransferStage.resume, encodeDataEpoch(data.dataEpoch ?? ownershipEpoch));
  if (stream.hasEnded) return false;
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
      // If ownership has ended, the store may be empty, and further repairs would delete every key.
      if (stream.hasEnded) return false;
    }
    const fixed = encodeFixed({ lsn: data.lsn, fixes: sent });
    if (!(await ask(TransferStage.fixed, fixed)).equals(yes)) return false;
  } else if (hasDisk(to)) {
    // Not awaited, because the first write has the same effect on the replica.
    ask(TransferStage.matched, noBytes).catch(() => undefined);
  }
  if (stream.hasEnded) return false;
  stream.startAt(data.lsn);
  owned.progressed();
  return true;
}

/**
 * Yields this owner's deduplication records, its invalidations, and its values for the keys in which the
 * replica may differ.
 */
function* fixes({ data, tail }: OwnedPartition, keys: readonly Buffer[]): Generator<Buffer> {
  const batch = new RecordBatch();
  for (const encoded of data.dedupRecords.encode()) batch.dedupRecords(encoded);
  const { invalidations } = data.store;
  if (invalidations.last !== 0) batch.invalidations(invalidations.encode());
  for (const key of [...tail, ...keys]) {
    const entry = data.store.peek(key, Number.NEGATIVE_INFINITY);
    if (entry === undefined) batch.delete(key);
    else batch.set(key, entry);
    if (batch.sizeBytes >= chunkBytes) yield batch.take();
  }
  if (batch.sizeBytes > 0) yield batch.take();
}

/**
 * Reads of keys that other nodes own, many that a turn asks of one node in one message. Whatever stands in a read's way (its partition
 * moves, waits for a backup, the link breaks) it goes the way of all others, which knows what to do; a read may be made twice.
 * All integers are big-endian.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { CallHandler } from "../../peers/messages.ts";
import { type Member, memberOf, type Table } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { int32At } from "../../storage/big-endian.ts";
import { copyBytes, type Key, Span } from "../../storage/span.ts";
import { noBytes } from "../keyspace/limits.ts";
import { Code, type Operation, ofKey } from "../keyspace/operation.ts";
import type { Listener } from "../protocol/answers.ts";
import { Coalescer } from "./coalescer.ts";

/** Of one message. */
export const readsMax = 256;
/** Of a key: a longer one goes alone. */
const keyBytesMax = 1_024;
/** Messages that were answered, kept for those to come. */
const spareMax = 64;
/** In place of a value's length: there is none, and: it has to go the way of all others. */
export const absent = -1;
export const elsewhere = -2;

export interface RoutedReadsOptions {
  readonly ring: Ring;
  beforeSend(owner: Member): void;
  readonly runtime: Runtime;
  /** So many reads that began then were made. */
  ended(fromMs: number, count: number): void;
  /** Has a read carried out the way of all others, within so many milliseconds. */
  later(request: Operation, leftMs: number, listener: Listener, number: number): void;
}

export class RoutedReads {
  readonly #options: RoutedReadsOptions;
  readonly #spare: ReadFrame[] = [];
  readonly #coalescer: Coalescer<ReadFrame>;
  /** By partition, as far as {@link ownerOf} has looked them up in that table. */
  #owners: (Member | undefined)[] = [];
  #table: Table | undefined;

  constructor(options: RoutedReadsOptions) {
    this.#options = options;
    this.#coalescer = new Coalescer(options.runtime, options.ring.peers);
  }

  /** The node that can be asked for a key of that partition, which isn't served here; undefined: it has to go the way of all others. */
  ownerOf(partition: number, keyBytes: number): Member | undefined {
    const { ring } = this.#options;
    const { table } = ring;
    if (table !== this.#table) {
      this.#owners = table.rows.map(() => undefined);
      this.#table = table;
      this.#coalescer.prune();
    }
    let owner = this.#owners[partition];
    if (owner === undefined) {
      const id = ring.nodeForPartition(partition);
      if (id === ring.nodeId) return undefined;
      owner = memberOf(table, id);
      this.#owners[partition] = owner;
    }
    return owner !== undefined && keyBytes <= keyBytesMax && ring.relay.reaches(owner) ? owner : undefined;
  }

  /** `owner` is what {@link ownerOf} has said. */
  ask(owner: Member, key: Key, listener: Listener, number: number): void {
    let frame = this.#coalescer.openFor(owner);
    if (frame === undefined) {
      frame = this.#spare.pop() ?? this.#newFrame();
      frame.begin(owner);
      this.#coalescer.open(frame);
    }
    frame.add(key, listener, number);
    if (frame.count === readsMax) this.#coalescer.flush(owner);
  }

  /** Sends what was asked so far, so that other nodes work while this one does. */
  send(): void {
    this.#coalescer.sendAll();
  }

  #newFrame(): ReadFrame {
    return new ReadFrame(this.#options, (frame) => {
      this.#coalescer.ended(frame.owner);
      if (this.#spare.length < spareMax) this.#spare.push(frame);
    });
  }
}

/** u16 number of keys; each: u16 length, bytes. */
class ReadFrame implements CallHandler {
  readonly #options: RoutedReadsOptions;
  readonly #free: (frame: ReadFrame) => void;
  readonly #listeners: (Listener | undefined)[] = new Array<undefined>(readsMax).fill(undefined);
  readonly #numbers = new Int32Array(readsMax);
  readonly #value = new Span();
  count = 0;
  owner!: Member;
  #fromMs = 0;
  #buffer: Buffer = Buffer.allocUnsafeSlow(1_024);
  #size = 2;

  /** `free`: it was answered, and may be used again. */
  constructor(options: RoutedReadsOptions, free: (frame: ReadFrame) => void) {
    this.#options = options;
    this.#free = free;
  }

  send(): void {
    const { peers, config } = this.#options.ring;
    this.#options.beforeSend(this.owner);
    this.#buffer.writeUInt16BE(this.count, 0);
    peers.call(
      this.owner,
      PeerKind.reads,
      this.#buffer.subarray(0, this.#size),
      config.requestDeadlineMs,
      this,
    );
  }

  begin(owner: Member): void {
    this.owner = owner;
    this.#fromMs = this.#options.runtime.monotonicMs();
    this.count = 0;
    this.#size = 2;
  }

  add({ bytes, from, to, length }: Key, listener: Listener, number: number): void {
    const at = this.#size;
    if (at + 2 + length > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow((at + 2 + length) * 2);
      larger.set(this.#buffer.subarray(0, at));
      this.#buffer = larger;
    }
    this.#buffer[at] = length >> 8;
    this.#buffer[at + 1] = length;
    copyBytes(bytes, from, to, this.#buffer, at + 2);
    this.#size = at + 2 + length;
    this.#listeners[this.count] = listener;
    this.#numbers[this.count++] = number;
  }

  /** For each key, i32: the value's length, then its bytes; or {@link absent} or {@link elsewhere}. */
  reply(answer: Buffer): void {
    let at = 0;
    let made = 0;
    for (let i = 0; i < this.count; i++) {
      const listener = this.#listeners[i]!;
      const number = this.#numbers[i]!;
      const length = at + 4 <= answer.length ? int32At(answer, at) : elsewhere;
      at += 4;
      if (length >= 0) listener.done(number, this.#value.of(answer, at, at + length), this.owner.id);
      else if (length === absent) listener.done(number, null, this.owner.id);
      else this.#giveBack(i);
      if (length > 0) at += length;
      if (length !== elsewhere) made++;
    }
    this.#end(made);
  }

  failed(): void {
    for (let i = 0; i < this.count; i++) this.#giveBack(i);
    this.#end(0);
  }

  #end(made: number): void {
    if (made > 0) this.#options.ended(this.#fromMs, made);
    for (let i = 0; i < this.count; i++) this.#listeners[i] = undefined;
    this.#value.of(noBytes);
    this.#free(this);
  }

  #giveBack(which: number): void {
    const listener = this.#listeners[which]!;
    const number = this.#numbers[which]!;
    if (listener.elsewhere !== undefined) {
      listener.elsewhere(number);
      return;
    }
    let at = 2;
    for (let i = 0; i < which; i++) at += 2 + this.#buffer.readUInt16BE(at);
    const key = Buffer.from(this.#buffer.subarray(at + 2, at + 2 + this.#buffer.readUInt16BE(at)));
    const { ring, runtime, later } = this.#options;
    const leftMs = Math.max(this.#fromMs + ring.config.requestDeadlineMs - runtime.monotonicMs(), 1);
    later(ofKey(Code.get, key), leftMs, listener, number);
  }
}

/**
 * Who has near copies of a partition's entries, as its owner knows it: by places, so that it takes the same memory however many keys
 * they have read. It may tell a reader to drop too much, and never too little.
 */

import { mutants } from "../../base/mutants.ts";
import type { Key } from "../../storage/span.ts";
import type { Effect } from "../keyspace/effects.ts";
import { isReserved } from "../keyspace/fragments.ts";
import { type Request, runCode } from "../keyspace/operation.ts";
import { partsOf } from "../operations/execute.ts";
import type { Answer } from "../protocol/answers.ts";
import { Gate, GatedAnswer } from "./gate.ts";
import { everyPlace, placeOf, placesPerPartition } from "./near-wire.ts";
import type { ReaderSession } from "./reader-session.ts";

export interface PartitionReadersOptions {
  readonly partition: number;
  session(id: number): ReaderSession | undefined;
  /** Whether there is room to tell the places of one more reader apart; {@link freePlaces} gives it back. */
  takePlaces(): boolean;
  freePlaces(): void;
  hash(key: Key): number;
  /** An answer has to wait for readers. */
  waits(): void;
}

export class PartitionReaders {
  /** Answers that wait until nobody has an older copy. */
  waiting = 0;
  readonly #options: PartitionReadersOptions;
  /** A bit for each place; undefined: it may have read any. */
  readonly #readers = new Map<ReaderSession, Uint32Array | undefined>();
  /** By place, those that are closed. Keys that share one wait for each other, as their readers drop them together. */
  readonly #gates = new Map<number, Gate>();
  /** Until then, requests need not look at the maps. */
  #wasRead = false;
  /** The last write that readers were checked for. */
  #lsn = 0;

  constructor(options: PartitionReadersOptions) {
    this.#options = options;
  }

  /** Somebody has copies, or had them a moment ago. */
  get isRead(): boolean {
    return this.#wasRead && (this.#readers.size > 0 || this.#gates.size > 0);
  }

  /** No reader has a copy that a write up to this one has outdated. */
  get droppedLsn(): number {
    // Gates are in the order in which they were closed.
    return this.#gates.size === 0 ? Number.POSITIVE_INFINITY : this.#gates.values().next().value!.lsn - 1;
  }

  /** The reader of that session is going to have a copy. Returns its place, or -1: it may not keep one. */
  register(id: number, key: Key): number {
    const { session: find, takePlaces, partition } = this.#options;
    const session = find(id);
    if (session === undefined) return -1;
    if (!this.#readers.has(session)) {
      this.#readers.set(session, takePlaces() ? new Uint32Array(placesPerPartition / 32) : undefined);
      this.#wasRead = true;
      session.knownTo.add(this);
    }
    const place = this.#placeOf(key);
    const places = this.#readers.get(session);
    if (places !== undefined) places[place >>> 5]! |= 1 << (place & 31);
    return placeOf(partition, place);
  }

  /** Entries have changed: whoever has read them is told. True: answers about them have to wait until nobody has a copy. */
  changed(effects: readonly Effect[], lsn: number): boolean {
    if (!this.isRead) return false;
    this.#lsn = lsn;
    let isAwaited = false;
    for (const { key } of effects) {
      if (isReserved(key)) continue;
      const place = key.length === 0 ? everyPlace : this.#placeOf(key);
      if (place === everyPlace) this.dropAll();
      else this.#drop(place);
      isAwaited ||= this.#isClosed(place);
    }
    return isAwaited;
  }

  forget(session: ReaderSession): void {
    if (this.#readers.get(session) !== undefined) this.#options.freePlaces();
    this.#readers.delete(session);
    session.knownTo.delete(this);
  }

  /** Has all readers drop whatever they have of the partition, and forgets them. */
  dropAll(): void {
    for (const session of [...this.#readers.keys()]) this.#dropAllOf(session);
  }

  /** As {@link dropAll}; resolves when nobody has an older copy of anything. */
  async dropped(): Promise<void> {
    this.dropAll();
    for (let [gate] = this.#gates.values(); gate !== undefined; [gate] = this.#gates.values()) {
      const closed = gate;
      await new Promise<void>((resolve) => closed.wait(resolve));
    }
  }

  /** An answer that waits, before it passes its result on, until nobody has an older copy of what the request is about. Without one: of anything. */
  gated(answer: Answer, request: Request | undefined): Answer {
    if (!this.#wasRead || this.#gates.size === 0 || mutants.ackBeforeReaders) return answer;
    if (request?.code !== runCode && request?.keys.length === 1 && this.isClean(request.keys[0]!))
      return answer;
    const keys = request === undefined ? [] : partsOf(request).flatMap((part) => part.keys);
    const places =
      keys.length === 0 ? [...this.#gates.keys()] : [everyPlace, ...keys.map((key) => this.#placeOf(key))];
    const gates = [...new Set(places)].flatMap((place) => this.#gates.get(place) ?? []);
    if (gates.length === 0) return answer;
    this.#options.waits();
    return new GatedAnswer(answer, gates, this);
  }

  /** Nobody has an older copy of what is read under the key. */
  isClean(key: Key): boolean {
    return !this.#wasRead || this.#gates.size === 0 || !this.#isClosed(this.#placeOf(key));
  }

  #placeOf(key: Key): number {
    return (this.#options.hash(key) >>> 0) % placesPerPartition;
  }

  #isClosed(place: number): boolean {
    return this.#gates.has(place) || this.#gates.has(everyPlace);
  }

  #drop(place: number): void {
    const [word, bit] = [place >>> 5, 1 << (place & 31)];
    for (const [session, places] of this.#readers) {
      if (places === undefined) this.#dropAllOf(session);
      else if ((places[word]! & bit) !== 0) {
        places[word]! &= ~bit;
        this.#tell(session, place);
      }
    }
  }

  #dropAllOf(session: ReaderSession): void {
    this.forget(session);
    if (!session.isOver) this.#tell(session, everyPlace);
  }

  #tell(session: ReaderSession, place: number): void {
    let gate = this.#gates.get(place);
    if (gate === undefined) {
      gate = new Gate(() => this.#gates.delete(place), this.#lsn);
      this.#gates.set(place, gate);
    }
    session.drop(placeOf(this.#options.partition, place), gate);
    if (gate.isOpen) this.#gates.delete(place);
  }
}

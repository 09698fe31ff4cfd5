/**
 * The owner's record of which near caches hold a partition's entries. Reads are tracked per hash bucket, so
 * memory use is independent of the number of keys read. This may invalidate too much, but never too little.
 */

import { mutants } from "../../base/mutants.ts";
import type { Key } from "../../storage/span.ts";
import type { Effect } from "../keyspace/effects.ts";
import { isReserved } from "../keyspace/fragments.ts";
import { atomicBatchCode, type Request } from "../keyspace/operation.ts";
import { partsOf } from "../operations/execute.ts";
import type { Answer } from "../protocol/answers.ts";
import { Gate, GatedAnswer } from "./gate.ts";
import { everyPlace, placeOf, placesPerPartition } from "./near-wire.ts";
import type { ReaderSession } from "./reader-session.ts";

export interface PartitionReadersOptions {
  readonly partition: number;
  session(id: number): ReaderSession | undefined;
  /**
   * Reserves memory for one more reader's bucket bitmap, or returns false. {@link freePlaces} releases it.
   */
  takePlaces(): boolean;
  freePlaces(): void;
  hash(key: Key): number;
  /** Called when a reply has to wait for readers. */
  waits(): void;
}

export class PartitionReaders {
  /** The number of replies that are waiting for invalidations to be acknowledged. */
  waiting = 0;
  readonly #options: PartitionReadersOptions;
  /** One bit per bucket that the reader has read. Undefined means that it may have read any bucket. */
  readonly #readers = new Map<ReaderSession, Uint32Array | undefined>();
  /**
   * The closed gates, by bucket. Keys in one bucket wait for each other, because readers invalidate them
   * together.
   */
  readonly #gates = new Map<number, Gate>();
  /** While false, requests skip the lookups in the maps above. */
  #wasRead = false;
  /** The last write that readers were checked for. */
  #lsn = 0;

  constructor(options: PartitionReadersOptions) {
    this.#options = options;
  }

  /** Whether a reader holds entries, or an invalidation is still pending. */
  get isRead(): boolean {
    return this.#wasRead && (this.#readers.size > 0 || this.#gates.size > 0);
  }

  /** The LSN up to which all writes have been invalidated in every near cache. */
  get droppedLsn(): number {
    // Gates are in the order in which they were closed.
    return this.#gates.size === 0 ? Number.POSITIVE_INFINITY : this.#gates.values().next().value!.lsn - 1;
  }

  /**
   * Records that the session's reader is about to cache the key. Returns the bucket ID, or -1 if the reader
   * may not cache it.
   */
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

  /**
   * Sends invalidations to the readers of the changed keys. Returns whether replies about these keys must
   * wait for the acknowledgements.
   */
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

  /** Invalidates the whole partition in all readers, and stops tracking them. */
  dropAll(): void {
    for (const session of [...this.#readers.keys()]) this.#dropAllOf(session);
  }

  /** Like {@link dropAll}, but resolves when no invalidation is pending. */
  async dropped(): Promise<void> {
    this.dropAll();
    for (let [gate] = this.#gates.values(); gate !== undefined; [gate] = this.#gates.values()) {
      const closed = gate;
      await new Promise<void>((resolve) => closed.wait(resolve));
    }
  }

  /**
   * Wraps `answer` so that its result waits for the pending invalidations of the request's keys. Without a
   * request, it waits for all pending invalidations.
   */
  gated(answer: Answer, request: Request | undefined): Answer {
    if (!this.#wasRead || this.#gates.size === 0 || mutants.ackBeforeReaders) return answer;
    if (request?.code !== atomicBatchCode && request?.keys.length === 1 && this.isClean(request.keys[0]!))
      return answer;
    const keys = request === undefined ? [] : partsOf(request).flatMap((part) => part.keys);
    const places =
      keys.length === 0 ? [...this.#gates.keys()] : [everyPlace, ...keys.map((key) => this.#placeOf(key))];
    const gates = [...new Set(places)].flatMap((place) => this.#gates.get(place) ?? []);
    if (gates.length === 0) return answer;
    this.#options.waits();
    return new GatedAnswer(answer, gates, this);
  }

  /** Whether no near cache can hold an outdated value of the key. */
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

/**
 * Synchronous library reads of keys that this node owns or holds a leased replica of. They run as ordinary
 * operations, one at a time, so the same few objects are reused for all of them.
 */

import { getOf, type Operation, onlyUnversioned } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { Key, Span, writeText } from "../../storage/span.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import type { Listener } from "../protocol/answers.ts";
import { ClientAnswer } from "./client-answer.ts";
import type { Router } from "./router.ts";

/** Returned instead of a value if the key isn't local or the read would have to wait. */
export const notLocal: unique symbol = Symbol("elsewhere");

/** Longer keys are read through the router. */
const keyCharsMax = 1_024;

export class LocalReads implements Listener {
  readonly #router: Router;
  readonly #answer: ClientAnswer;
  readonly #bytes = Buffer.allocUnsafeSlow(3 * keyCharsMax);
  readonly #key = new Key();
  readonly #get: Operation = getOf(this.#key, onlyUnversioned);
  /** Undefined unless a read is in progress. */
  #decode: ((value: Span) => unknown) | undefined;
  #value: unknown;
  #thrown: { readonly what: unknown } | undefined;

  constructor(router: Router) {
    this.#router = router;
    this.#answer = new ClientAnswer(router, Via.library, router.ring.config.requestDeadlineMs);
  }

  /**
   * Returns the decoded value, undefined if the key is missing, or {@link notLocal}. Rethrows errors from `decode`.
   * With `precedesLoad`, a miss isn't counted, because the load looks the key up again.
   */
  read<V>(name: string, decode: (value: Span) => V, precedesLoad = false): V | undefined | typeof notLocal {
    // A nested read from inside a decoder also goes through the router.
    if (this.#decode !== undefined || name.length > keyCharsMax) return notLocal;
    const key = this.#key.of(this.#bytes, 0, writeText(name, this.#bytes, 0));
    const router = this.#router;
    const { ring, partitions, runtime } = router;
    const partition = partitionOf(slotOf(key.bytes, 0, key.to), ring.config.partitions);
    const owned = ring.serves(partition) ? partitions.find(partition) : undefined;
    if (router.hasEarlier(partition, key)) return notLocal;
    const replica = owned === undefined ? router.replicas?.find(this.#get, partition) : undefined;
    if (replica === undefined && owned?.isClean(key) !== true) return notLocal;
    this.#decode = decode;
    this.#value = notLocal;
    const misses = partitions.missesIn(owned);
    const answer = this.#answer.begin(this.#get, partition, this);
    if (replica === undefined) owned!.submit(this.#get, answer, 0, runtime.wallMs());
    else replica.submit(this.#get, answer, 0);
    if (precedesLoad) partitions.discountMisses(partitions.missesIn(owned) - misses);
    const value = this.#value;
    this.#decode = undefined;
    this.#value = undefined;
    if (this.#thrown !== undefined) this.#throw(this.#thrown.what);
    return value as V | undefined | typeof notLocal;
  }

  done(_number: number, result: Result): void {
    // The caller retries through the router, which reports the failure.
    if (result !== null && !(result instanceof Span)) return;
    try {
      this.#value = result === null ? undefined : this.#decode!(result);
    } catch (what) {
      this.#thrown = { what };
    }
  }

  /** The caller retries through the router, which reports the error. */
  failed(): void {}

  #throw(what: unknown): never {
    this.#thrown = undefined;
    throw what;
  }
}

/**
 * Reads of keys that this node serves or has a leased replica of, answered in the turn in which they are asked for. They are ordinary operations, one at a time, so that
 * the same few objects do for all of them.
 */

import { mutants } from "../../base/mutants.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { Key, Span, writeText } from "../../storage/span.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { Code, type Operation } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import type { Listener } from "../protocol/answers.ts";
import { ClientAnswer } from "./client-answer.ts";
import type { Router } from "./router.ts";

/** In place of a value: the key isn't here, or its read has to wait. */
export const elsewhere: unique symbol = Symbol("elsewhere");

/** Longer keys go the way of all others. */
const keyCharsMax = 1_024;

export class OwnReads implements Listener {
  readonly #router: Router;
  readonly #answer: ClientAnswer;
  readonly #bytes = Buffer.allocUnsafeSlow(3 * keyCharsMax);
  readonly #key = new Key();
  readonly #get: Operation = { code: Code.get, keys: [this.#key], values: [], numbers: [], flags: 0 };
  /** Undefined: nothing is being read. */
  #decode: ((value: Span) => unknown) | undefined;
  #value: unknown;
  #thrown: { readonly what: unknown } | undefined;

  constructor(router: Router) {
    this.#router = router;
    this.#answer = new ClientAnswer(router, Via.library, router.ring.config.requestDeadlineMs);
  }

  /** What `decode` makes of the key's value, undefined if there is none, or {@link elsewhere}. Throws what `decode` throws. */
  read<V>(name: string, decode: (value: Span) => V): V | undefined | typeof elsewhere {
    // A decoder that reads another key meanwhile goes the way of all others, too.
    if (this.#decode !== undefined || name.length > keyCharsMax) return elsewhere;
    const key = this.#key.of(this.#bytes, 0, writeText(name, this.#bytes, 0));
    const router = this.#router;
    const { ring, partitions, runtime } = router;
    const partition = partitionOf(slotOf(key.bytes, 0, key.to), ring.config.partitions);
    const owned = ring.serves(partition) ? partitions.find(partition) : undefined;
    if (router.hasEarlier(partition, key) && !mutants.replicaReadOvertakes) return elsewhere;
    const lease = owned === undefined ? router.replicas?.find(this.#get, partition) : undefined;
    if (lease === undefined && owned?.isClean(key) !== true) return elsewhere;
    this.#decode = decode;
    this.#value = elsewhere;
    const answer = this.#answer.begin(this.#get, partition, this, 0);
    if (lease === undefined) owned!.submit(this.#get, answer, runtime.wallMs());
    else lease.submit(this.#get, answer);
    const value = this.#value;
    this.#decode = undefined;
    this.#value = undefined;
    if (this.#thrown !== undefined) this.#throw(this.#thrown.what);
    return value as V | undefined | typeof elsewhere;
  }

  done(_number: number, result: Result): void {
    // Whoever asks again is told why.
    if (result !== null && !(result instanceof Span)) return;
    try {
      this.#value = result === null ? undefined : this.#decode!(result);
    } catch (what) {
      this.#thrown = { what };
    }
  }

  /** Whoever asks again is told why. */
  failed(): void {}

  #throw(what: unknown): never {
    this.#thrown = undefined;
    throw what;
  }
}

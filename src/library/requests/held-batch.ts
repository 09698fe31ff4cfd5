/** The entries of a `setMany` as they were at the call, although the caller may change them before they are sent. */
import { RingcacheError } from "../../base/errors.ts";
import type { Codec, Encoded } from "../encoding/codec.ts";
import { type CallBudget, Mark, Weight } from "../node/call-budget.ts";
import { pairOf } from "../options/extra-arguments.ts";

export class HeldBatch<V> {
  readonly names: string[] = [];
  /** An object is encoded at once. A primitive can't change, so it takes no memory until it is sent. */
  readonly #values: (V | Encoded | { readonly error: unknown } | undefined)[] = [];
  readonly #codec: Codec<V>;
  readonly #budget: CallBudget;
  #count = 0;
  #sizeBytes = 0;

  /** Throws OVERLOADED if the encoded objects don't fit in memory. Otherwise, {@link release} must follow. */
  constructor(codec: Codec<V>, budget: CallBudget, entries: Iterable<readonly [string, V]>) {
    this.#codec = codec;
    this.#budget = budget;
    try {
      for (const entry of entries) {
        const [name, value] = pairOf(entry);
        this.names.push(name);
        this.#values.push(isObject(value) ? this.#hold(value) : value);
      }
    } catch (error) {
      this.release();
      throw error;
    }
  }

  /** Returns each value once. Throws what its encoding threw. */
  take(index: number): Encoded {
    const value = this.#values[index];
    this.#values[index] = undefined;
    if (!isObject(value)) return this.#codec.encode(value as V);
    if ("error" in value) throw value.error;
    this.#release(1, sizeOf(value as Encoded));
    return value as Encoded;
  }

  release(): void {
    this.#release(this.#count, this.#sizeBytes);
  }

  #hold(value: V): Encoded | { readonly error: unknown } {
    if (this.#count > 0 && this.#budget.isFull(Mark.batch)) {
      const message = `this process has no memory for more than ${this.#count} objects of this setMany: await smaller batches`;
      throw new RingcacheError("OVERLOADED", message);
    }
    try {
      const encoded = this.#codec.encode(value);
      this.#count++;
      this.#sizeBytes += sizeOf(encoded);
      this.#budget.take(Weight.encoded, sizeOf(encoded));
      return encoded;
    } catch (error) {
      return { error };
    }
  }

  #release(count: number, sizeBytes: number): void {
    this.#count -= count;
    this.#sizeBytes -= sizeBytes;
    this.#budget.release(count * Weight.encoded, sizeBytes);
  }
}

/** The budget counts bytes twice, but these have no copy yet. */
function sizeOf({ bytes }: Encoded): number {
  return bytes.length / 2;
}

function isObject(value: unknown): value is object {
  return Object(value) === value;
}

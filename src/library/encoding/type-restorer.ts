/** Turns the JSON forms of `type-recorder.ts` back into their types. */
import { dateOf } from "../../base/runtime.ts";
import type { Classes } from "./classes.ts";
import { listsIn, type TypeListReader, ValueType } from "./type-list.ts";

type Fields = Record<string, unknown>;

/** The detail of an instance is the name of its class. For a constant, this mark and the name of its static field follow. */
export const constantMark = "\0";

export const views: ReadonlyMap<string, new (buffer: ArrayBuffer) => object> = new Map(
  [
    ...[Uint8Array, Uint8ClampedArray, Uint16Array, Uint32Array, BigUint64Array, DataView],
    ...[Int8Array, Int16Array, Int32Array, BigInt64Array, Float16Array, Float32Array, Float64Array],
  ].map((view) => [view.name, view]),
);
/** Unlike `Object.hasOwn`, V8 optimizes this away within a for-in loop. */
const hasOwn = Object.prototype.hasOwnProperty;

export class TypeRestorer {
  /** The list whose item is next, and the other one. */
  #list: TypeListReader;
  #other: TypeListReader;
  readonly #classes: Classes;
  #position = 0;

  constructor(text: string, classes: Classes) {
    [this.#list, this.#other] = listsIn(text);
    this.#classes = classes;
    this.#orderLists();
  }

  #orderLists(): void {
    if (this.#other.position < this.#list.position) [this.#list, this.#other] = [this.#other, this.#list];
  }

  /** Restores the types in place. */
  valueOf(json: unknown): unknown {
    if (++this.#position !== this.#list.position) {
      if (typeof json === "object") this.#restoreParts(json);
      return json;
    }
    const { type, detail } = this.#list;
    this.#list.next();
    this.#orderLists();
    if (typeof json === "object" && type !== ValueType.bytes) this.#restoreParts(json);
    if (type !== ValueType.instance) return restored(json, type, detail);
    const [name, field] = detail.split(constantMark);
    const listed = this.#classes.named(name!);
    const constant = field === undefined ? undefined : listed.constantNamed(field);
    if (constant !== undefined) return constant;
    return typeof json === "string" ? listed.fromText(json) : Object.setPrototypeOf(json, listed.prototype);
  }

  #restoreParts(json: object | null): void {
    if (!Array.isArray(json)) this.#restoreFields(json as Fields);
    else
      for (let i = 0; i < json.length && this.#list.position !== Infinity; i++)
        json[i] = this.valueOf(json[i]);
  }

  #restoreFields(json: Fields): void {
    for (const name in json) {
      if (!hasOwn.call(json, name)) continue;
      const given = json[name];
      const value = this.valueOf(given);
      if (value !== given) json[name] = value;
    }
  }
}

function restored(json: unknown, type: number, detail: string): unknown {
  switch (type) {
    case ValueType.date:
      return dateOf((json as string | null) ?? Number.NaN);
    case ValueType.bigint:
      return BigInt(json as string);
    case ValueType.bytes:
      return bytesOf(json as { type: string; data: string });
    case ValueType.map:
      return new Map(json as [unknown, unknown][]);
    case ValueType.set:
      return new Set(json as unknown[]);
    case ValueType.undefined:
      return undefined;
    case ValueType.nan:
      return Number.NaN;
    case ValueType.infinity:
      return Infinity;
    case ValueType.negativeInfinity:
      return -Infinity;
    case ValueType.url:
      return new URL(json as string);
    case ValueType.bare:
      return Object.setPrototypeOf(json, null);
    case ValueType.temporal:
      return temporalOf(json as string, detail);
    default:
      throw new TypeError("unknown value type");
  }
}

/** The detail of a Temporal value is its class. The text of a duration merges the units below a minute, so those follow if it must. */
export function temporalDetailOf(value: object, type: string): string {
  if (type !== "Duration") return type;
  const { seconds, milliseconds, microseconds, nanoseconds } = value as Temporal.Duration;
  const fractions = [milliseconds, microseconds, nanoseconds];
  return fractions.every((units) => Math.abs(units) < 1_000) ? type : [type, seconds, ...fractions].join();
}

function temporalOf(text: string, detail: string): object {
  if (!detail.includes(",")) return Temporal[detail as "Instant"].from(text);
  const [, seconds, milliseconds, microseconds, nanoseconds] = detail.split(",").map(Number);
  return Temporal.Duration.from(text).with({ seconds, milliseconds, microseconds, nanoseconds } as never);
}

function bytesOf({ type, data }: { type: string; data: string }): object {
  if (typeof data !== "string" && !Array.isArray(data)) throw new TypeError("invalid bytes");
  // The encoding is ignored if `data` is a list.
  const bytes = Buffer.from(data, "base64");
  if (type === "Buffer") return bytes;
  const { buffer } = new Uint8Array(bytes);
  return type === "ArrayBuffer" ? buffer : new (views.get(type)!)(buffer);
}

/** Refuses an oversized value before it is encoded, which would take several times its size in memory. */
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";

/** `sizeBytes` may be a lower bound of the encoded size. Throws VALUE_TOO_LARGE. */
export function requireValueSize(sizeBytes: number): void {
  if (sizeBytes <= valueSizeBytesMax) return;
  throw new RingcacheError(
    "VALUE_TOO_LARGE",
    `a value must be at most ${valueSizeBytesMax} bytes, not ${sizeBytes} or more`,
  );
}

/** UTF-8. Throws VALUE_TOO_LARGE. */
export function textBytes(text: string): Buffer {
  // The length comes first, because counting bytes makes V8 flatten a string that was concatenated.
  requireValueSize(text.length);
  if (3 * text.length > valueSizeBytesMax) requireValueSize(Buffer.byteLength(text));
  return Buffer.from(text);
}

/** Deeper values may be circular. */
const depthMax = 32;

/** Throws VALUE_TOO_LARGE if the value's structured clone must exceed the limit. `check` is called with each class instance. */
export function requireCloneSize(value: unknown, check?: (instance: object) => void): void {
  if (new SizeCounter(true, check).add(value, 0) <= valueSizeBytesMax) return;
  // A clone has each object once. Remembering the objects would slow down the values that clearly fit.
  const objects = new Set<object>();
  const counter = new SizeCounter(true, check, objects);
  let sizeBytes = counter.add(value, 0);
  for (const object of objects) {
    requireValueSize(sizeBytes);
    sizeBytes = counter.addContent(object, 0);
  }
  requireValueSize(sizeBytes);
}

/** The same for `JSON.stringify`. The result of a `toJSON` isn't counted, and nor is a value that may be circular. */
export function requirePlainJsonSize(value: unknown): void {
  const sizeBytes = new SizeCounter(false).add(value, 0);
  if (sizeBytes !== Infinity) requireValueSize(sizeBytes);
}

/** Sums a lower bound of the encoded size. Stops at the limit, or with Infinity beyond {@link depthMax}. */
class SizeCounter {
  #sizeBytes = 0;
  readonly #isClone: boolean;
  readonly #check: ((instance: object) => void) | undefined;
  readonly #objects: Set<object> | undefined;

  /** Objects are added to `objects` instead of being counted, if that is given. */
  constructor(isClone: boolean, check?: (instance: object) => void, objects?: Set<object>) {
    this.#check = check;
    this.#isClone = isClone;
    this.#objects = objects;
  }

  add(value: unknown, depth: number): number {
    if (typeof value === "string") this.#sizeBytes += value.length + 2;
    else if (typeof value === "number") this.#sizeBytes += Number.isInteger(value) ? 2 : 4;
    else if (typeof value !== "object" || value === null) this.#sizeBytes += Number(value !== undefined);
    else if (this.#objects !== undefined) {
      this.#objects.add(value);
      this.#sizeBytes += 2;
    } else if (depth === depthMax) this.#sizeBytes = Infinity;
    else this.addContent(value, depth + 1);
    return this.#sizeBytes;
  }

  addContent(value: object, depth: number): number {
    const type = value.constructor;
    if (type !== Object && type !== Array) this.#check?.(value);
    if (Array.isArray(value)) this.#addElements(value, depth);
    else if (type !== Object) this.#addInstance(value, depth);
    else this.#addFields(value, depth);
    return ++this.#sizeBytes;
  }

  #addInstance(value: object, depth: number): void {
    if (ArrayBuffer.isView(value)) this.#sizeBytes += value.byteLength;
    else if (!this.#isClone) this.#addFields(value, depth);
    else if (types.isArrayBuffer(value)) this.#sizeBytes += value.byteLength;
    else if (types.isSet(value)) this.#addAll(value, depth);
    else if (types.isMap(value)) {
      this.#addAll(value.keys(), depth);
      this.#addAll(value.values(), depth);
    } else if (!Error.isError(value)) this.#addFields(value, depth);
  }

  #addAll(values: Iterable<unknown>, depth: number): void {
    for (const value of values) if (this.add(value, depth) > valueSizeBytesMax) return;
  }

  #addElements(values: readonly unknown[], depth: number): void {
    // The holes of a sparse array add nothing, so the length must be bounded too.
    const count = Math.min(values.length, valueSizeBytesMax);
    for (let i = 0; i < count; i++) if (this.add(values[i], depth) > valueSizeBytesMax) return;
  }

  #addFields(value: object, depth: number): void {
    if (!this.#isClone && "toJSON" in value) return;
    for (const name in value) {
      if (!hasOwn.call(value, name)) continue;
      const field = (value as Record<string, unknown>)[name];
      // A clone stores a name that is an index as a number, and JSON omits some fields.
      if (name.length > 10 && field !== undefined && typeof field !== "function")
        this.#sizeBytes += name.length;
      if (this.add(field, depth) > valueSizeBytesMax) return;
    }
  }
}

/** Unlike `Object.hasOwn`, V8 optimizes this away within a for-in loop. */
const hasOwn = Object.prototype.hasOwnProperty;

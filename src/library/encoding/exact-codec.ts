/** A codec that refuses the values which its serializer would alter, so that every reader gets the types that were given. */
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { Codec, type Encoded } from "./codec.ts";
import { jsonSerializer } from "./serializers.ts";

export class ExactCodec<V> extends Codec<V> {
  /** Throws FIELD_INVALID, besides the errors of any codec. */
  override encode(value: V): Encoded {
    const encoded = super.encode(value);
    // JSON has refused circular references, so its values needn't be checked for them.
    const given = classesIn(value, this.serializer === jsonSerializer ? undefined : new Set());
    if (given.size === 0) return encoded;
    const kept = classesIn(this.decodeRetained(encoded.bytes, ""), new Set());
    const lost = [...given].find((name) => !kept.has(name));
    if (lost === undefined) return encoded;
    const message = `the serializer doesn't preserve an instance of ${lost}, so it would come back as another value: convert it to plain data, or use a custom serializer`;
    throw new RingcacheError("FIELD_INVALID", message);
  }
}

/** The classes of the value's parts, other than plain objects and arrays. They are named, because prototypes differ between realms. */
function classesIn(value: unknown, seen: Set<object> | undefined): Set<string> {
  const classes = new Set<string>();
  const visit = (part: unknown): void => {
    if (typeof part !== "object" || part === null || seen?.has(part)) return;
    seen?.add(part);
    const name = classOf(part);
    if (name !== "Object" && name !== "Array") classes.add(name);
    if (name === "Array" || (name !== "Object" && (types.isMap(part) || types.isSet(part))))
      for (const element of part as Iterable<unknown>) visit(element);
    // JSON hasn't looked behind a `toJSON`.
    else if (name !== "Uint8Array" && (seen !== undefined || !("toJSON" in part)))
      for (const field in part) visit((part as Record<string, unknown>)[field]);
  };
  visit(value);
  return classes;
}

/** All views of bytes count as one class. */
function classOf(part: object): string {
  if (part.constructor === Object) return "Object";
  if (Array.isArray(part)) return "Array";
  return ArrayBuffer.isView(part)
    ? "Uint8Array"
    : (Object.getPrototypeOf(part)?.constructor?.name ?? "Object");
}

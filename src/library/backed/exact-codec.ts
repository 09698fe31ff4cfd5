/** A codec that refuses the values which its serializer would alter, so that `save` gets the types that `load` returned. */
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { Codec, type Encoded } from "../encoding/codec.ts";

export class ExactCodec<V> extends Codec<V> {
  /** Throws FIELD_INVALID, besides the errors of any codec. */
  override encode(value: V): Encoded {
    const encoded = super.encode(value);
    const given = classesIn(value);
    if (given.size === 0) return encoded;
    const kept = classesIn(this.decodeRetained(encoded.bytes, ""));
    const lost = [...given].find((name) => !kept.has(name));
    if (lost === undefined) return encoded;
    const message = `the serializer doesn't preserve an instance of ${lost}, so save would get another value: convert it to plain data, or use a custom serializer`;
    throw new RingcacheError("FIELD_INVALID", message);
  }
}

/** The classes of the value's parts, other than plain objects and arrays. They are named, because prototypes differ between realms. */
function classesIn(value: unknown): Set<string> {
  const classes = new Set<string>();
  // It grows during the loop, and visits a circular reference once.
  const objects = new Set([value]);
  for (const one of objects) {
    if (typeof one !== "object" || one === null) continue;
    const isBytes = ArrayBuffer.isView(one);
    const name = isBytes ? "Uint8Array" : (Object.getPrototypeOf(one)?.constructor?.name ?? "Object");
    if (name !== "Object" && name !== "Array") classes.add(name);
    const parts = isBytes ? [] : types.isMap(one) || types.isSet(one) ? one : Object.values(one);
    for (const part of parts) if (typeof part === "object") objects.add(part);
  }
  return classes;
}

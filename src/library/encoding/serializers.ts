/** The serializer interface and the built-in serializers. */
import { isUtf8 } from "node:buffer";
import { DefaultDeserializer, DefaultSerializer } from "node:v8";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { described, requireFunction } from "../../config/options.ts";
import type { Span } from "../../storage/span.ts";
import { builtInOf, classNameOf } from "./built-ins.ts";
import type { Classes } from "./classes.ts";
import { parseTyped, stringifyTyped } from "./typed-json.ts";
import { requireCloneSize, requirePlainJsonSize, requireValueSize, textBytes } from "./value-size.ts";

/** Turns values into bytes and back. `decode` gets a view that is valid only during the call. */
export interface Serializer<V> {
  encode(value: V): Uint8Array;
  decode(bytes: Buffer): V;
}

/** The first byte of a structured value. It never occurs in UTF-8, which distinguishes structured values from JSON. */
const structuredMark = 0xc1;

/** See `typed-json.ts`. Also reads values written by {@link structuredSerializer}. */
export const jsonSerializer: Serializer<unknown> = {
  encode: (value) => encodeJson(value),
  decode: (bytes) =>
    bytes[0] === structuredMark ? decodeStructured(bytes) : parseTyped(bytes.toString("utf8")),
};

/** With `listsAllBytes` there is no base64, as in the values that were stored below feature level 10. */
export function encodeJson(value: unknown, classes?: Classes, listsAllBytes?: boolean): Buffer {
  return jsonBytesOf(value, (given) => stringifyTyped(given, classes, listsAllBytes));
}

/** For frameworks whose stores are defined to apply `JSON.stringify`. */
export const plainJsonSerializer: Serializer<unknown> = {
  encode: (value) => jsonBytesOf(value, stringifyPlain),
  decode: jsonSerializer.decode,
};

function stringifyPlain(value: unknown): string {
  requirePlainJsonSize(value);
  return JSON.stringify(value);
}

function isTooLarge(error: unknown): boolean {
  return error instanceof RingcacheError && error.code === "VALUE_TOO_LARGE";
}

function jsonBytesOf(value: unknown, stringify: (value: unknown) => string): Buffer {
  try {
    return textBytes(stringify(value));
  } catch (cause) {
    if (isTooLarge(cause)) throw cause;
    throw new RingcacheError("FIELD_INVALID", `the value can't be serialized as JSON: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/**
 * Stores values that `structuredClone` supports, including Map, Set, Date, BigInt, RegExp, typed arrays and
 * circular references. Also reads JSON.
 */
export const structuredSerializer: Serializer<unknown> = {
  encode: (value) => encodeStructured(value, false),
  decode: jsonSerializer.decode,
};

/** A structured clone drops classes without an error, unless `refusesInstances` is set. */
export function encodeStructured(value: unknown, refusesInstances: boolean): Buffer {
  const serializer = new DefaultSerializer();
  serializer.writeRawBytes(Buffer.of(structuredMark));
  serializer.writeHeader();
  try {
    requireCloneSize(value, refusesInstances ? requireBuiltIn : undefined);
    serializer.writeValue(value);
  } catch (cause) {
    if (isTooLarge(cause)) throw cause;
    const message = `the value can't be serialized as a structured clone: ${String(cause)}`;
    throw new RingcacheError("FIELD_INVALID", message, { cause });
  }
  return serializer.releaseBuffer();
}

function requireBuiltIn(instance: object): void {
  const type = builtInOf(instance);
  if (type !== "" && type !== "URL") return;
  throw new TypeError(
    `an instance of ${classNameOf(instance)} would lose its class: use the default serializer with the option classes, or convert it to plain data`,
  );
}

function decodeStructured(bytes: Buffer): unknown {
  // Copy the input: deserialized typed arrays are views of it, and `bytes` is valid only during this call.
  const deserializer = new DefaultDeserializer(new Uint8Array(bytes.subarray(1)));
  deserializer.readHeader();
  return deserializer.readValue();
}

/** Stores raw bytes. */
export const bytesSerializer: Serializer<Uint8Array> = {
  encode: (value) => value,
  decode: (bytes) => Buffer.from(bytes),
};

/** Plain UTF-8 text, as the command line, the HTTP API and Redis clients store it. */
export const stringSerializer: Serializer<string> = {
  encode(value) {
    if (typeof value === "string") requireValueSize(value.length);
    if (typeof value === "string" && value.isWellFormed()) return textBytes(value);
    throw new RingcacheError(
      "FIELD_INVALID",
      `the "string" serializer stores well-formed strings, not ${described(value)}`,
    );
  },
  decode(bytes) {
    if (isUtf8(bytes)) return bytes.toString("utf8");
    throw new TypeError("invalid UTF-8");
  },
};

export type SerializerName = "json" | "string" | "bytes" | "structured";

const builtInSerializers = {
  json: jsonSerializer,
  bytes: bytesSerializer,
  structured: structuredSerializer,
  string: stringSerializer,
} satisfies Record<SerializerName, unknown>;

export function isBuiltIn(serializer: object): boolean {
  return serializer === plainJsonSerializer || builtInNameOf(serializer) !== undefined;
}

/** Undefined for a custom serializer. */
function builtInNameOf(serializer: unknown): SerializerName | undefined {
  return (Object.keys(builtInSerializers) as SerializerName[]).find(
    (name) => builtInSerializers[name] === serializer,
  );
}

/** Throws OPTION_INVALID. */
export function serializerOf<V>(given: Serializer<V> | SerializerName): Serializer<V> {
  if (typeof given === "string") {
    if (Object.hasOwn(builtInSerializers, given))
      return builtInSerializers[given] as Serializer<unknown> as Serializer<V>;
    const names = Object.keys(builtInSerializers).join(", ");
    throw new RingcacheError("OPTION_INVALID", `serializer must be one of ${names}, not ${described(given)}`);
  }
  requireFunction(Object(given).encode, "serializer.encode");
  requireFunction(Object(given).decode, "serializer.decode");
  return given;
}

/** The error for a value that failed to decode. A custom serializer's error is passed on unchanged. */
export function decodeError(serializer: object, key: string, value: Buffer, cause: unknown): unknown {
  const name = builtInNameOf(serializer);
  if (name === undefined || cause instanceof RingcacheError) return cause;
  const isStructured = name === "string" && value[0] === structuredMark;
  const suggested = isUtf8(value) ? "string" : isStructured ? "structured" : "bytes";
  return new RingcacheError(
    "VALUE_UNDECODABLE",
    `the value of ${described(key)} is not ${name === "string" ? "UTF-8 text" : "JSON"}: read it with { serializer: "${suggested}" }, or overwrite it`,
    { cause },
  );
}

/** Returns a decoder for spans. JSON is decoded without a Buffer view, which would cost as much as the look-up. */
export function decoderOf<V>(serializer: Serializer<V>, classes: Classes): (value: Span) => V {
  const isJson = (serializer as Serializer<unknown>).decode === jsonSerializer.decode;
  if (!isJson) return ({ buffer }) => serializer.decode(buffer);
  return (value) =>
    value.bytes[value.from] === structuredMark
      ? (decodeStructured(value.buffer) as V)
      : (parseTyped(value.text, classes) as V);
}

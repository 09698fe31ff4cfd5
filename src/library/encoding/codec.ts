/** Converts values to and from their stored form: serialized, and optionally compressed if that makes them smaller. */
import { isAscii } from "node:buffer";
import { RingcacheError } from "../../base/errors.ts";
import { described, requireOptions, withDefaults } from "../../config/options.ts";
import { Compression } from "../../engine/keyspace/entry.ts";
import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { copyOfFound, type Found } from "../../engine/operations/types/entries.ts";
import { wrongTypeError } from "../../engine/results/result.ts";
import { compressionOf, Type, typeOf } from "../../storage/extension.ts";
import { type Span, spanOf } from "../../storage/span.ts";
import { type Classes, type ClassesOption, classesFrom } from "./classes.ts";
import { deflate, inflate } from "./deflate.ts";
import { SchemaVersion } from "./schema-version.ts";
import {
  bytesSerializer,
  decodeError,
  decoderOf,
  encodeJson,
  encodeStructured,
  isBuiltIn,
  jsonSerializer,
  type Serializer,
  type SerializerName,
  serializerOf,
  structuredSerializer,
} from "./serializers.ts";
import { parseTyped } from "./typed-json.ts";
import { requireValueSize } from "./value-size.ts";

export interface CompressOptions {
  /** Size threshold. Smaller values are stored uncompressed. */
  readonly aboveBytes: number;
}

export interface CodecOptions<V> {
  /**
   * `"json"` (the default, which also preserves dates, Temporal values, URLs, bytes, BigInts, maps and sets),
   * `"structured"`, `"string"`, `"bytes"`, or a custom serializer.
   */
  readonly serializer?: Serializer<V> | SerializerName;
  /**
   * The classes whose instances the `"json"` serializer restores, such as `{ User, Decimal }`. The names are stored with
   * the values. A load returns an instance of any other class uncached, and a write refuses it. Default: none.
   */
  readonly classes?: ClassesOption;
  /** Compresses stored values, transparently to library, HTTP and Redis readers. Default: disabled. */
  readonly compress?: CompressOptions;
  /**
   * The version of the values' shape, a number or a string. An entry that was stored with another version reads as a
   * miss, but writes and removals still affect the entry. Sessions, locks, rate limits and backed caches ignore this
   * option. Default: 0.
   */
  readonly version?: string | number;
}

export const codecOptionNames = [
  "serializer",
  "classes",
  "compress",
  "version",
] as const satisfies (keyof CodecOptions<unknown>)[];

/** A value in its stored form. For `flags` and `plainBytes`, see `storage/extension.ts`. */
export interface Encoded {
  readonly bytes: Buffer;
  readonly flags: number;
  readonly plainBytes: number;
}

/** A serialized value kept for later decoding. ASCII JSON is kept as a string, which is smaller and parses faster. */
export type Retained = Buffer | string;

const deflateFlag = Compression.deflate << 24;
/** The entry flag of structured values, which stops the APIs from modifying their bytes in place. */
const structuredFlag = 1 << 16;

export class Codec<V> {
  readonly options: CodecOptions<V>;
  readonly classes: Classes;
  readonly #encode: (value: unknown) => unknown;
  readonly #decode: (value: Span) => V;
  /** The compression threshold. Undefined if compression is disabled. */
  readonly compressAboveBytes: number | undefined;
  readonly serializer: Serializer<V>;
  readonly version: SchemaVersion;
  readonly #flags: number;
  readonly #isCustom: boolean;
  /** Whether the serializer's result is copied, because the application may reuse the buffer before it is sent. */
  readonly #copiesBytes: boolean;

  /** An adapter's codec isn't exact, because its upstream defines what a store returns. Throws OPTION_INVALID. */
  constructor(options: CodecOptions<V>, isExact = true) {
    const { serializer = "json", compress } = options;
    this.options = options;
    this.serializer = serializerOf(serializer);
    this.version = new SchemaVersion(options.version);
    if (options.classes !== undefined && serializer !== "json")
      throw new RingcacheError("OPTION_INVALID", 'classes needs the default serializer, "json"');
    this.classes = classesFrom(options.classes);
    if (serializer === "json") this.#encode = (value) => encodeJson(value, this.classes);
    else if (serializer === "structured") this.#encode = (value) => encodeStructured(value, isExact);
    else this.#encode = (value) => this.serializer.encode(value as V);
    this.#decode = decoderOf(this.serializer, this.classes);
    this.#flags = (this.serializer as Serializer<unknown>) === structuredSerializer ? structuredFlag : 0;
    if (compress !== undefined) this.compressAboveBytes = aboveBytesOf(compress);
    this.#isCustom = !isBuiltIn(this.serializer);
    this.#copiesBytes = (this.serializer as object) === bytesSerializer || this.#isCustom;
  }

  /** Throws VALUE_TOO_LARGE, and the serializer's errors. */
  encode(value: V): Encoded {
    const given = this.#encode(value);
    if (!(given instanceof Uint8Array)) {
      throw new RingcacheError(
        "FIELD_INVALID",
        `the serializer must return a Uint8Array, not ${described(given)}`,
      );
    }
    const bytes = Buffer.isBuffer(given) ? given : Buffer.from(given.buffer, given.byteOffset, given.length);
    requireValueSize(bytes.length);
    return { bytes: this.#copiesBytes ? Buffer.from(bytes) : bytes, flags: this.#flags, plainBytes: 0 };
  }

  /**
   * Compresses the value, but keeps the original if that isn't smaller. Returns undefined if compression is
   * disabled or the value doesn't exceed the threshold.
   */
  compress({ bytes, flags }: Encoded): Promise<Encoded> | undefined {
    const { compressAboveBytes = Number.POSITIVE_INFINITY } = this;
    if (bytes.length <= compressAboveBytes) return undefined;
    return deflate(bytes).then((smaller) =>
      smaller.length < bytes.length
        ? { bytes: smaller, flags: flags | deflateFlag, plainBytes: bytes.length }
        : { bytes, flags, plainBytes: 0 },
    );
  }

  /** Encodes the value unless that is done, and compresses it if that is configured and worthwhile. */
  encodeForStorage(value: V, encoded: Encoded = this.encode(value)): Encoded | Promise<Encoded> {
    return this.compress(encoded) ?? encoded;
  }

  /** Throws VALUE_UNDECODABLE or a custom serializer's error. `value` needs to be valid only during the call. */
  decode(value: Span, key: string): V {
    try {
      return this.#decode(value);
    } catch (cause) {
      throw decodeError(this.serializer, key, value.buffer, cause);
    }
  }

  /** Copies serialized bytes for {@link decodeRetained}. */
  retain(bytes: Buffer): Retained {
    if (this.serializer.decode === jsonSerializer.decode && isAscii(bytes)) return bytes.toString("latin1");
    // A slice of Node's pool would keep the whole pool alive.
    const own = Buffer.allocUnsafeSlow(bytes.length);
    own.set(bytes);
    return own;
  }

  /** Returns a new value on every call. Throws like {@link decode}. */
  decodeRetained(retained: Retained, key: string): V {
    // A custom serializer might change the bytes, or return a view of them.
    if (typeof retained !== "string")
      return this.decode(spanOf(this.#isCustom ? Buffer.from(retained) : retained), key);
    try {
      return parseTyped(retained, this.classes) as V;
    } catch (cause) {
      throw decodeError(this.serializer, key, Buffer.from(retained), cause);
    }
  }

  /** Decodes an entry's value. Its bytes must stay valid until the promise settles. */
  async decodeFound(found: Found, key: string): Promise<V> {
    return this.decode(spanOf(await this.unpack(found)), key);
  }

  /** Like {@link decodeFound}, for bytes that are valid only during the call. Synchronous unless {@link isPacked}. */
  decodeResult(found: Found, key: string): V | Promise<V> {
    return isPacked(found)
      ? this.decodeFound(copyOfFound(found), key)
      : this.decode(spanOf(found.value), key);
  }

  /** Returns the serialized bytes, decompressing them if necessary. Throws WRONG_TYPE for a collection. */
  async unpack({ value, flags, plainBytes }: Pick<Found, "value" | "flags" | "plainBytes">): Promise<Buffer> {
    if (typeOf(flags) !== Type.string) throw wrongTypeError();
    if (compressionOf(flags) === Compression.none) return value;
    // A value that inflates beyond its declared size is corrupt, and must not exhaust memory.
    const maxOutputLength = Math.min(Math.max(plainBytes, 1), valueSizeBytesMax);
    return await inflate(value, { maxOutputLength });
  }
}

/** The options that are set, over the inherited ones. The inherited classes belong to the inherited serializer. */
export function overCodec<V>({ options }: Codec<unknown>, own: CodecOptions<V>): CodecOptions<V> {
  const { classes, ...others } = options as CodecOptions<V>;
  return withDefaults((own.serializer ?? "json") === "json" ? (options as CodecOptions<V>) : others, own);
}

/** Whether the entry is compressed or a collection, and so must go through {@link Codec.unpack}. */
export function isPacked({ flags }: Found): boolean {
  return typeOf(flags) !== Type.string || compressionOf(flags) !== Compression.none;
}

function aboveBytesOf(compress: CompressOptions): number {
  requireOptions(compress, ["aboveBytes"], "compress", "{ aboveBytes: 1024 }");
  const { aboveBytes } = compress;
  if (Number.isSafeInteger(aboveBytes) && aboveBytes >= 0) return aboveBytes;
  throw new RingcacheError(
    "OPTION_INVALID",
    `compress.aboveBytes must be a whole number of bytes, not ${described(aboveBytes)}`,
  );
}

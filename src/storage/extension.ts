/**
 * Entry metadata beyond key, value and expiry. The record's flags describe the value and give the length of
 * the *extension*, which precedes it. Integers are big-endian.
 *
 * The extension is a u8 {@link Has} mask, then the fields that are present, in bit order:
 * - u48 `staleMs`
 * - u48 `storedAtMs`
 * - u48 `idleMs`, u48 `endsAtMs` and u48 `writtenAt`
 * - u32 `plainBytes`
 * - u8 tag count, then each tag's u8 length and bytes
 * - u48 `writtenTokenEpoch` and u48 `writtenAt`, of an unsaved entry
 * - f64 `writtenUs` and f64 `deletedUs`, from feature level 10 on
 * - after those, f64 `firstUs` and u8 `origin`, from feature level 11 on. They have no bit, and are present if the length allows.
 *
 * Fields added by later releases follow, and are skipped.
 */

/** The flags of a record. With none set, the value is plain bytes or text. */
export const Flag = {
  /** The extension's length in bytes. */
  length: 0xffff,
  /** The serializer's ID (0 for JSON, text and raw bytes), or a {@link Type}. See {@link serializerOf}. */
  serializer: 0xff_0000,
  /** Part of `serializer`: the value is a collection. */
  collection: 0x80_0000,
  /** How the value is compressed; see {@link compressionOf}. */
  compression: 0xf00_0000,
  /** A library lock. It is never evicted, and doesn't count as exempt. */
  pinned: 0x1000_0000,
  /** A negative entry, which caches the absence of a value. Ordinary reads don't find it. */
  nothing: 0x2000_0000,
  /** A part of a large collection: scans and counts leave it out, and it is never evicted alone. */
  fragment: 0x4000_0000,
  /** It is never evicted, and counts against the exempt share: see `exemptions.ts`. */
  exempt: 0x8000_0000,
  /**
   * In the database of backed caches: the application's database may not have the entry's last write yet. It is the
   * same bit as `exempt`, so an unsaved entry is never evicted. That database has no other exempt entries.
   */
  unsaved: 0x8000_0000,
  /**
   * Both `pinned` and `exempt`, because no bit is free: a rate-limit counter, which is evicted only to enforce the
   * counter share.
   */
  counter: 0x9000_0000,
} as const;

export function isCounter(flags: number): boolean {
  return (~flags & Flag.counter) === 0;
}

/** Whether the eviction policy never picks the entry: it is pinned, a counter or a fragment. */
export function isKept(flags: number): boolean {
  return (flags & (Flag.pinned | Flag.fragment)) !== 0;
}

/** The flags that a caller may set: all except the extension's length, `fragment` and `exempt`. */
export const givenFlags = 0x3fff_0000;
/** Flags of an encoded value, on which byte-level operations make no sense. */
export const opaqueFlags = Flag.serializer | Flag.compression;

export function serializerOf(flags: number): number {
  return (flags & Flag.serializer) >>> 16;
}

/**
 * Redis data types. A collection's type is stored in the serializer bits, and its value is encoded as in
 * `engine/keyspace/packed.ts`.
 */
export const Type = { string: 0, hash: 0x81, set: 0x82, sortedSet: 0x83, list: 0x85 } as const;
export type Type = (typeof Type)[keyof typeof Type];

/** A hash with field expiry, which has its own encoding. {@link typeOf} reports it as a hash. */
export const timedHash = 0x84;

/** Added to the type of a collection that is stored in fragments: see `engine/keyspace/fragments.ts`. */
const largeMark = 0x10;

export function isLarge(flags: number): boolean {
  return (flags & Flag.collection) !== 0 && (serializerOf(flags) & largeMark) !== 0;
}

/** The flags of a large collection's head. */
export function largeFlagsOf(type: number): number {
  return (type | largeMark) << 16;
}

/** The names that Redis's TYPE returns. */
const typeNames: Readonly<Record<string, Type>> = {
  string: Type.string,
  list: Type.list,
  hash: Type.hash,
  set: Type.set,
  zset: Type.sortedSet,
};

export function typeNameOf(type: number): string {
  return Object.keys(typeNames).find((name) => typeNames[name] === type) ?? "unknown";
}

export function typeNamed(name: string): Type | undefined {
  return Object.hasOwn(typeNames, name) ? typeNames[name] : undefined;
}

/** A {@link Type}, or a type from a later release. */
export function typeOf(flags: number): number {
  if ((flags & Flag.collection) === 0) return Type.string;
  const type = serializerOf(flags);
  return type === timedHash ? Type.hash : type & ~largeMark;
}

export function isTimed(flags: number): boolean {
  return serializerOf(flags) === timedHash;
}

/**
 * The key's own expiry (0 for none), which starts the value of a hash with field expiry. Throws a RangeError
 * if the value is too short.
 */
export function keyExpiryOf(value: Buffer): number {
  return value.readUIntBE(0, timeBytes);
}

export function compressionOf(flags: number): number {
  return (flags & Flag.compression) >>> 24;
}

const Has = { stale: 1, stored: 2, idle: 4, plain: 8, tags: 16, written: 32, loaded: 64, time: 128 } as const;

/** What the first of an entry's unsaved writes was based on: a saved value, a saved absence of one, or no entry. */
export const Origin = { unknown: 0, value: 1, absence: 2 } as const;

/** All times in milliseconds; 0: none. */
export interface Extension {
  /** How long the entry is kept after it expires, for readers that accept stale values. */
  readonly staleMs: number;
  /** When its value was stored, since 1970. */
  readonly storedAtMs: number;
  /** Sliding expiry: the entry expires after this long without an access, and at `endsAtMs` at the latest. */
  readonly idleMs: number;
  readonly endsAtMs: number;
  /** The LSN of the write that stored an entry with `idleMs` or `writtenTokenEpoch`. Renewals and saves raise the record's version. */
  readonly writtenAt: number;
  /** In a backed cache, the token epoch of that write. */
  readonly writtenTokenEpoch: number;
  /** The write time of an unsaved entry, in microseconds since 1970: see `WriteClock`. */
  readonly writtenUs: number;
  /** The write time of an unsaved delete that the entry has replaced. */
  readonly deletedUs: number;
  /** The write time with which the entry became unsaved. */
  readonly firstUs: number;
  /** An {@link Origin}. Stored only with `firstUs`. */
  readonly origin: number;
  /** The value's size before compression. */
  readonly plainBytes: number;
  readonly tags: readonly Buffer[];
  /** The value can be loaded again, so it is evicted before others. It has a bit in the mask, but no field. */
  readonly isLoaded: boolean;
}

export const noExtension: Extension = {
  staleMs: 0,
  storedAtMs: 0,
  idleMs: 0,
  endsAtMs: 0,
  writtenAt: 0,
  writtenTokenEpoch: 0,
  writtenUs: 0,
  deletedUs: 0,
  firstUs: 0,
  origin: Origin.unknown,
  plainBytes: 0,
  tags: [],
  isLoaded: false,
};

export const tagsMax = 64;
export const tagBytesMax = 255;

/** The encoded size of a time in milliseconds. */
export const timeBytes = 6;

/** Returns an empty buffer if no field is set. */
export function encodeExtension(extension: Extension): Buffer {
  const { staleMs, storedAtMs, idleMs, endsAtMs, writtenAt, writtenTokenEpoch, plainBytes, tags } = extension;
  const has =
    (staleMs === 0 ? 0 : Has.stale) |
    (storedAtMs === 0 ? 0 : Has.stored) |
    (idleMs === 0 ? 0 : Has.idle) |
    (plainBytes === 0 ? 0 : Has.plain) |
    (tags.length === 0 ? 0 : Has.tags) |
    (writtenTokenEpoch === 0 ? 0 : Has.written) |
    (extension.isLoaded ? Has.loaded : 0) |
    (extension.writtenUs === 0 ? 0 : Has.time);
  if (has === 0) return Buffer.alloc(0);
  const tagBytes = tags.reduce((sum, tag) => sum + 1 + tag.length, 1);
  const bytes = Buffer.allocUnsafe(1 + 7 * timeBytes + 4 + tagBytes + 25);
  let at = bytes.writeUInt8(has);
  if (staleMs !== 0) at = bytes.writeUIntBE(staleMs, at, timeBytes);
  if (storedAtMs !== 0) at = bytes.writeUIntBE(storedAtMs, at, timeBytes);
  if (idleMs !== 0) {
    for (const one of [idleMs, endsAtMs, writtenAt]) at = bytes.writeUIntBE(one, at, timeBytes);
  }
  if (plainBytes !== 0) at = bytes.writeUInt32BE(plainBytes, at);
  if (tags.length > 0) {
    bytes[at++] = tags.length;
    for (const tag of tags) {
      bytes[at++] = tag.length;
      bytes.set(tag, at);
      at += tag.length;
    }
  }
  if (writtenTokenEpoch !== 0)
    for (const one of [writtenTokenEpoch, writtenAt]) at = bytes.writeUIntBE(one, at, timeBytes);
  if (extension.writtenUs !== 0) {
    at = bytes.writeDoubleBE(extension.deletedUs, bytes.writeDoubleBE(extension.writtenUs, at));
    if (extension.firstUs !== 0)
      at = bytes.writeUInt8(extension.origin, bytes.writeDoubleBE(extension.firstUs, at));
  }
  return bytes.subarray(0, at);
}

/** Tags are views of `bytes`. Throws a RangeError if the extension is truncated. */
export function decodeExtension(bytes: Buffer): Extension {
  if (bytes.length === 0) return noExtension;
  const has = bytes[0]!;
  let at = 1;
  const number = (bit: number, sizeBytes = timeBytes): number => {
    if ((has & bit) === 0) return 0;
    at += sizeBytes;
    return bytes.readUIntBE(at - sizeBytes, sizeBytes);
  };
  const extension = {
    staleMs: number(Has.stale),
    storedAtMs: number(Has.stored),
    idleMs: number(Has.idle),
    endsAtMs: number(Has.idle),
    writtenAt: number(Has.idle),
    writtenTokenEpoch: 0,
    writtenUs: 0,
    deletedUs: 0,
    firstUs: 0,
    origin: 0,
    plainBytes: number(Has.plain, 4),
    tags: (has & Has.tags) === 0 ? [] : [...tagsFrom(bytes, at)],
    isLoaded: (has & Has.loaded) !== 0,
  };
  if ((has & Has.written) === 0) return extension;
  if ((has & Has.tags) !== 0) at += extension.tags.reduce((sum, tag) => sum + 1 + tag.length, 1);
  extension.writtenTokenEpoch = number(Has.written);
  extension.writtenAt = number(Has.written);
  if ((has & Has.time) === 0) return extension;
  extension.writtenUs = bytes.readDoubleBE(at);
  extension.deletedUs = bytes.readDoubleBE(at + 8);
  if (bytes.length < at + 25) return extension;
  extension.firstUs = bytes.readDoubleBE(at + 16);
  extension.origin = bytes[at + 24]!;
  return extension;
}

/** Reads `staleMs` from a non-empty extension without decoding it, because every lookup needs it. */
export function staleMsAt(bytes: Buffer, at: number): number {
  return (bytes[at]! & Has.stale) === 0 ? 0 : bytes.readUIntBE(at + 1, timeBytes);
}

/** Reads {@link Extension.isLoaded} of a record whose value starts at `at`. */
export function isLoadedAt(bytes: Uint8Array, at: number, flags: number): boolean {
  return (flags & Flag.length) !== 0 && (bytes[at]! & Has.loaded) !== 0;
}

/** Whether a non-empty extension specifies a sliding expiry. */
export function hasIdleAt(bytes: Uint8Array, at: number): boolean {
  return (bytes[at]! & Has.idle) !== 0;
}

/** Views of the tags in a non-empty extension. */
export function tagsAt(bytes: Buffer, at: number): Iterable<Buffer> {
  const offset = tagCountOffsetOf(bytes[at]!);
  return offset === 0 ? [] : tagsFrom(bytes, at + offset);
}

/** The offset of the tag count in an extension with this first byte; 0 if it has no tags. */
export function tagCountOffsetOf(has: number): number {
  if ((has & Has.tags) === 0) return 0;
  const times = (has & Has.stale) + ((has & Has.stored) >> 1) + 3 * ((has & Has.idle) >> 2);
  return 1 + times * timeBytes + ((has & Has.plain) >> 1);
}

function* tagsFrom(bytes: Buffer, from: number): Generator<Buffer, void> {
  let at = from + 1;
  for (let left = bytes.readUInt8(from); left > 0; left--) {
    const end = at + 1 + bytes.readUInt8(at);
    if (end > bytes.length) throw new RangeError("truncated tag in an entry extension");
    yield bytes.subarray(at + 1, end);
    at = end;
  }
}

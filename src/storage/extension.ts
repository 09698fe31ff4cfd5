/**
 * What an entry has beyond key, value and expiry. The record's flags say what its value is, and how many bytes of it are the extension, which comes first. Integers
 * are big-endian.
 *
 * u8 {@link Has}, then what it says there is, in the order of its bits: u48 `staleMs`; u48 `storedAtMs`; u48 `idleMs`, u48 `endsAtMs` and u48 `writtenAt`; u32
 * `plainBytes`; u8 number of tags, of each u8 length and bytes. Whatever a later release adds follows, and is passed over.
 */

/** The flags of a record. None: its value is bytes or text, as it was given. */
export const Flag = {
  /** Bytes of the extension. */
  length: 0xffff,
  /** By what the value was made into bytes: 0 for JSON, text and bytes themselves, or a {@link Type}. See {@link serializerOf}. */
  serializer: 0xff_0000,
  /** Part of `serializer`: the value is a collection. */
  collection: 0x80_0000,
  /** How the value is compressed; see {@link compressionOf}. */
  compression: 0xf00_0000,
  /** A library lock. It is never evicted, and doesn't count as exempt. */
  pinned: 0x1000_0000,
  /** Known to be nothing: only those who ask for it find it. */
  nothing: 0x2000_0000,
  /** A part of a large collection: scans and counts leave it out, and it is never evicted alone. */
  fragment: 0x4000_0000,
  /** It is never evicted, and counts against the exempt share: see `exemptions.ts`. From feature level 4 on. */
  exempt: 0x8000_0000,
} as const;

/** Whether the entry isn't evicted by itself. */
export function isKept(flags: number): boolean {
  return (flags & (Flag.pinned | Flag.fragment)) !== 0;
}

/** What whoever stores an entry may say of it: all but the length of its extension, `fragment` and `exempt`. */
export const givenFlags = 0x3fff_0000;
/** Only who has made such a value can read it byte by byte. */
export const opaqueFlags = Flag.serializer | Flag.compression;

export function serializerOf(flags: number): number {
  return (flags & Flag.serializer) >>> 16;
}

/** What a value is to Redis; collections are in the flags as serializers, and lie in the value as `cache/keyspace/packed.ts` says. */
export const Type = { string: 0, hash: 0x81, set: 0x82, sortedSet: 0x83, list: 0x85 } as const;
export type Type = (typeof Type)[keyof typeof Type];

/** A hash some of whose fields expire, which lies in its value in another way. To everybody it is a hash: see {@link typeOf}. */
export const timedHash = 0x84;

/** Added to the type of a collection that lies in fragments: see `cache/keyspace/fragments.ts`. */
const largeMark = 0x10;

export function isLarge(flags: number): boolean {
  return (flags & Flag.collection) !== 0 && (serializerOf(flags) & largeMark) !== 0;
}

/** The flags of such a collection's head. */
export function largeFlagsOf(type: number): number {
  return (type | largeMark) << 16;
}

/** As Redis calls them. */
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

/** One of {@link Type}; or that of a later release. */
export function typeOf(flags: number): number {
  if ((flags & Flag.collection) === 0) return Type.string;
  const type = serializerOf(flags);
  return type === timedHash ? Type.hash : type & ~largeMark;
}

export function isTimed(flags: number): boolean {
  return serializerOf(flags) === timedHash;
}

/** When the key of such a hash expires, whatever becomes of its fields; 0: never. It comes first in the value. Throws a RangeError if that is too short. */
export function keyExpiryOf(value: Buffer): number {
  return value.readUIntBE(0, timeBytes);
}

export function compressionOf(flags: number): number {
  return (flags & Flag.compression) >>> 24;
}

const Has = { stale: 1, stored: 2, idle: 4, plain: 8, tags: 16 } as const;

/** All times in milliseconds; 0: none. */
export interface Extension {
  /** How long the entry is kept beyond its life, for those who take stale values. */
  readonly staleMs: number;
  /** When its value was stored, since 1970. */
  readonly storedAtMs: number;
  /** It ends when nobody has asked for it for so long; in any case at `endsAtMs`. */
  readonly idleMs: number;
  readonly endsAtMs: number;
  /** The number of the write that stored an entry with `idleMs`: uses give its record higher ones. */
  readonly writtenAt: number;
  /** Of the value before it was compressed. */
  readonly plainBytes: number;
  readonly tags: readonly Buffer[];
}

export const noExtension: Extension = {
  staleMs: 0,
  storedAtMs: 0,
  idleMs: 0,
  endsAtMs: 0,
  writtenAt: 0,
  plainBytes: 0,
  tags: [],
};

export const tagsMax = 64;
export const tagBytesMax = 255;

/** Of a time, in milliseconds. */
export const timeBytes = 6;

/** Empty if there is nothing in it. */
export function encodeExtension(extension: Extension): Buffer {
  const { staleMs, storedAtMs, idleMs, endsAtMs, writtenAt, plainBytes, tags } = extension;
  const has =
    (staleMs === 0 ? 0 : Has.stale) |
    (storedAtMs === 0 ? 0 : Has.stored) |
    (idleMs === 0 ? 0 : Has.idle) |
    (plainBytes === 0 ? 0 : Has.plain) |
    (tags.length === 0 ? 0 : Has.tags);
  if (has === 0) return Buffer.alloc(0);
  const tagBytes = tags.reduce((sum, tag) => sum + 1 + tag.length, 1);
  const bytes = Buffer.allocUnsafe(1 + 5 * timeBytes + 4 + tagBytes);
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
  return bytes.subarray(0, at);
}

/** Tags are views of `bytes`. Throws a RangeError if they end within it. */
export function decodeExtension(bytes: Buffer): Extension {
  if (bytes.length === 0) return noExtension;
  const has = bytes[0]!;
  let at = 1;
  const number = (bit: number, sizeBytes = timeBytes): number => {
    if ((has & bit) === 0) return 0;
    at += sizeBytes;
    return bytes.readUIntBE(at - sizeBytes, sizeBytes);
  };
  return {
    staleMs: number(Has.stale),
    storedAtMs: number(Has.stored),
    idleMs: number(Has.idle),
    endsAtMs: number(Has.idle),
    writtenAt: number(Has.idle),
    plainBytes: number(Has.plain, 4),
    tags: (has & Has.tags) === 0 ? [] : [...tagsFrom(bytes, at)],
  };
}

/** Of an extension that there is: for every look-up. */
export function staleMsAt(bytes: Buffer, at: number): number {
  return (bytes[at]! & Has.stale) === 0 ? 0 : bytes.readUIntBE(at + 1, timeBytes);
}

/** Of an extension that there is: whether the entry ends when nobody asks for it. */
export function hasIdleAt(bytes: Uint8Array, at: number): boolean {
  return (bytes[at]! & Has.idle) !== 0;
}

/** Views of the tags of an extension that there is. */
export function tagsAt(bytes: Buffer, at: number): Iterable<Buffer> {
  const has = bytes[at]!;
  if ((has & Has.tags) === 0) return [];
  const times = (has & Has.stale) + ((has & Has.stored) >> 1) + 3 * ((has & Has.idle) >> 2);
  return tagsFrom(bytes, at + 1 + times * timeBytes + ((has & Has.plain) >> 1));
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

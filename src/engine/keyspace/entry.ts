/** A view of a stored entry. Its metadata (the extension) is decoded lazily. */
import { inflateRawSync } from "node:zlib";
import type { PlacedEntry } from "../../storage/access.ts";
import {
  compressionOf,
  decodeExtension,
  type Extension,
  encodeExtension,
  Flag,
  isTimed,
  keyExpiryOf,
  noExtension,
  opaqueFlags,
  Type,
  timeBytes,
  typeOf,
} from "../../storage/extension.ts";
import { copyBytes, type Span, spanOf } from "../../storage/span.ts";

/** Size of the flags that precede the stored bytes whenever an entry with flags is serialized. */
export const flagsBytes = 4;

/** Compression algorithms. The numbers are stored in entries. */
export const Compression = { none: 0, deflate: 1 } as const;

/** The stored fields that an {@link Entry} is built from. */
type Placed = Pick<PlacedEntry, "value" | "valueBytes" | "expiresAtMs" | "version" | "flags" | "first">;

/** An entry's bytes are valid until the partition changes. */
export class Entry {
  readonly flags: number;
  /** When the entry is removed, after any stale period; 0 means never. */
  readonly endsAtMs: number;
  /** The LSN of the last write that changed the entry. */
  readonly version: number;
  /** The entry has expired, but is kept for readers that accept stale values. */
  readonly isStale: boolean;
  readonly #stored: Placed;
  #raw: Buffer | undefined;
  #extension: Extension | undefined;

  constructor(stored: Placed, isStale = false, endsAtMs: number = stored.expiresAtMs) {
    this.isStale = isStale;
    this.flags = stored.flags;
    this.endsAtMs = endsAtMs;
    this.version = stored.version;
    this.#stored = stored;
  }

  /** The stored bytes: the extension, then the value. Expensive for a large entry, which must be reassembled. */
  get raw(): Buffer {
    this.#raw ??= this.#stored.value;
    return this.#raw;
  }

  get extension(): Extension {
    if (this.extensionBytes === 0) return noExtension;
    this.#extension ??= decodeExtension(this.#stored.first(this.extensionBytes));
    return this.#extension;
  }

  get extensionBytes(): number {
    return this.flags & Flag.length;
  }

  /** The LSN of the write that stored the value. Unlike `version`, it is unaffected by renewals of a sliding expiry. */
  get writtenAt(): number {
    return this.extension.writtenAt || this.version;
  }

  get tags(): readonly Buffer[] {
    return this.extension.tags;
  }

  get staleMs(): number {
    return this.extension.staleMs;
  }

  /** When the entry expires, after which it may be kept as stale; 0 means never. */
  get expiresAtMs(): number {
    if (isTimed(this.flags)) return keyExpiryOf(this.#stored.first(timeBytes));
    return this.endsAtMs && this.endsAtMs - this.staleMs;
  }

  get storedBytes(): number {
    return this.#stored.valueBytes - this.extensionBytes;
  }

  /** The value as stored, which may be compressed. */
  get stored(): Buffer {
    return this.raw.subarray(this.extensionBytes);
  }

  /** The uncompressed value, as every API returns it. */
  get value(): Buffer {
    return this.flags === 0 ? this.raw : plainOf(spanOf(this.stored), this).buffer;
  }

  /** See `Type`. */
  get type(): number {
    return typeOf(this.flags);
  }

  /** Whether the entry is a string equal to `value`. */
  holds(value: Uint8Array): boolean {
    if (this.type !== Type.string) return false;
    const mayBe = compressionOf(this.flags) !== Compression.none || this.storedBytes === value.length;
    return mayBe && this.value.equals(value);
  }

  /** Whether the value is encoded, so that byte-level operations make no sense on it. */
  get isOpaque(): boolean {
    return (this.flags & opaqueFlags) !== 0;
  }

  /** The removal time that the entry gets if it is accessed at `nowMs`, given its sliding expiry. */
  usedUntilMs(nowMs: number): number {
    const { idleMs, staleMs, endsAtMs } = this.extension;
    if (idleMs === 0) return this.endsAtMs;
    return Math.min(Math.floor(nowMs) + idleMs, endsAtMs || Number.POSITIVE_INFINITY) + staleMs;
  }

  /** The same entry with another removal time. */
  retimed(endsAtMs: number): Entry {
    return new Entry(this.#stored, this.isStale, endsAtMs);
  }

  /** A copy that stays valid when the partition changes. */
  copy(): Entry {
    const { flags, endsAtMs, version } = this;
    const value = Buffer.from(this.raw);
    const first = (length: number): Buffer => value.subarray(0, length);
    return new Entry({ flags, expiresAtMs: endsAtMs, version, value, valueBytes: value.length, first });
  }

  /**
   * Serializes the entry with a new value written at LSN `version`. With sliding expiry, renewals are writes
   * too, so the extension records which write last changed the value.
   */
  writtenBy(version: number, value: Uint8Array): Buffer {
    return this.flagged(value, this.extension.idleMs === 0 ? undefined : { writtenAt: version });
  }

  /** Serializes the entry for `Keyspace.setFlagged`. `changed` overrides fields of the extension. */
  flagged(value: Uint8Array = this.stored, changed?: Partial<Extension>): Buffer {
    return flaggedBytes(this.flags, { ...this.extension, ...changed }, value);
  }
}

/**
 * Concatenates u32 flags, the extension and the value, the format that the store and the partition's
 * followers expect.
 */
export function flaggedBytes(flags: number, extension: Extension, value: Uint8Array): Buffer {
  const encoded = encodeExtension(extension);
  const bytes = Buffer.allocUnsafe(flagsBytes + encoded.length + value.length);
  bytes.writeUInt32BE(((flags & ~Flag.length) | encoded.length) >>> 0, 0);
  bytes.set(encoded, flagsBytes);
  bytes.set(value, flagsBytes + encoded.length);
  return bytes;
}

const datedHeader = flaggedBytes(0, { ...noExtension, storedAtMs: 1 }, new Uint8Array());

/** Like {@link flaggedBytes}, for an entry whose only metadata is `storedAtMs`. */
export function datedBytes(storedAtMs: number, { bytes, from, to }: Span): Buffer {
  const { length } = datedHeader;
  const flagged = Buffer.allocUnsafe(length + to - from);
  copyBytes(datedHeader, 0, length - timeBytes, flagged, 0);
  flagged.writeUIntBE(storedAtMs, length - timeBytes, timeBytes);
  copyBytes(bytes, from, to, flagged, length);
  return flagged;
}

/** Decompresses the entry's `value` if necessary. Throws if it is corrupt or longer than the entry declares. */
export function plainOf(value: Span, entry: Entry): Span {
  if (compressionOf(entry.flags) === Compression.none) return value;
  const { plainBytes } = entry.extension;
  return spanOf(inflateRawSync(value.buffer, { maxOutputLength: Math.max(plainBytes, 1) }));
}

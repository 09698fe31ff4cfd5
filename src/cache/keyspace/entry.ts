/** An entry that was found: what it has beyond its value is looked at only if it is asked for. */
import { inflateRawSync } from "node:zlib";
import { mutants } from "../../base/mutants.ts";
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
import { type Span, spanOf } from "../../storage/span.ts";

/** In front of what the store has, wherever an entry with flags goes. */
export const flagsBytes = 4;

/** Ways to compress a value; the numbers are in entries. */
export const Compression = { none: 0, deflate: 1 } as const;

/** What an entry is made of. */
type Placed = Pick<PlacedEntry, "value" | "valueBytes" | "expiresAtMs" | "version" | "flags" | "first">;

/** Its bytes are valid until the partition changes. */
export class Entry {
  readonly flags: number;
  /** When it is kept no longer, stale or not; 0: never. */
  readonly endsAtMs: number;
  /** The number of the write that changed it last. */
  readonly version: number;
  /** It is beyond its life, and kept for those who take such ones. */
  readonly isStale: boolean;
  readonly #stored: Placed;
  #raw: Buffer | undefined;
  #extension: Extension | undefined;

  constructor(stored: Placed, isStale = false) {
    this.isStale = isStale;
    this.flags = stored.flags;
    this.endsAtMs = stored.expiresAtMs;
    this.version = stored.version;
    this.#stored = stored;
  }

  /** What the store has: the extension in front of the value. Of a large entry it takes time to put it together. */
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

  /** The number of the write that stored it: that it was used changes nothing in it. */
  get writtenAt(): number {
    return (!mutants.useIsChange && this.extension.writtenAt) || this.version;
  }

  get staleMs(): number {
    return this.extension.staleMs;
  }

  /** When its life ends, after which it may be kept as a stale one; 0: never. */
  get expiresAtMs(): number {
    if (isTimed(this.flags)) return keyExpiryOf(this.#stored.first(timeBytes));
    return this.endsAtMs && this.endsAtMs - this.staleMs;
  }

  get storedBytes(): number {
    return this.#stored.valueBytes - this.extensionBytes;
  }

  /** As it was stored: perhaps compressed. */
  get stored(): Buffer {
    return this.raw.subarray(this.extensionBytes);
  }

  /** As every door shows it. */
  get value(): Buffer {
    return this.flags === 0 ? this.raw : plainOf(spanOf(this.stored), this).buffer;
  }

  /** See `Type`. */
  get type(): number {
    return typeOf(this.flags);
  }

  /** Whether that is its value. */
  holds(value: Uint8Array): boolean {
    if (this.type !== Type.string) return false;
    const mayBe = compressionOf(this.flags) !== Compression.none || this.storedBytes === value.length;
    return mayBe && this.value.equals(value);
  }

  /** Whether its value means nothing byte by byte. */
  get isOpaque(): boolean {
    return (this.flags & opaqueFlags) !== 0;
  }

  /** When it is kept no longer if it is used now. */
  usedUntilMs(nowMs: number): number {
    const { idleMs, staleMs, endsAtMs } = this.extension;
    if (idleMs === 0) return this.endsAtMs;
    return Math.min(Math.floor(nowMs) + idleMs, endsAtMs || Number.POSITIVE_INFINITY) + staleMs;
  }

  /** The same entry, which no later change touches. */
  copy(): Entry {
    const { flags, endsAtMs, version } = this;
    const value = Buffer.from(this.raw);
    const first = (length: number): Buffer => value.subarray(0, length);
    return new Entry({ flags, expiresAtMs: endsAtMs, version, value, valueBytes: value.length, first });
  }

  /** What it becomes when that write gives it the value. Where each use is a write, too, it says itself which one was the last to change it. */
  writtenBy(version: number, value: Uint8Array): Buffer {
    return this.flagged(value, this.extension.idleMs === 0 ? undefined : { writtenAt: version });
  }

  /** As `Keyspace.setFlagged` takes it; `changed`: of its extension. */
  flagged(value: Uint8Array = this.stored, changed?: Partial<Extension>): Buffer {
    return flaggedBytes(this.flags, { ...this.extension, ...changed }, value);
  }
}

/** u32 flags, the extension and the value: in one piece, as the store and all who follow the partition take it. */
export function flaggedBytes(flags: number, extension: Extension, value: Uint8Array): Buffer {
  const encoded = encodeExtension(extension);
  const bytes = Buffer.allocUnsafe(flagsBytes + encoded.length + value.length);
  bytes.writeUInt32BE(((flags & ~Flag.length) | encoded.length) >>> 0, 0);
  bytes.set(encoded, flagsBytes);
  bytes.set(value, flagsBytes + encoded.length);
  return bytes;
}

/** `value` of that entry, as it was before it was compressed. Throws if it isn't what the entry says. */
export function plainOf(value: Span, entry: Entry): Span {
  if (compressionOf(entry.flags) === Compression.none) return value;
  const { plainBytes } = entry.extension;
  return spanOf(inflateRawSync(value.buffer, { maxOutputLength: Math.max(plainBytes, 1) }));
}

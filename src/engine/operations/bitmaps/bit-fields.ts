/** Integers of 1 to 64 bits at any bit offset of a string. Bit 0 is the highest bit of the first byte. A single bit is such a field. */
import { type Key, type Span, spanOf } from "../../../storage/span.ts";
import type { Patch } from "../../keyspace/effects.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import { stringTooLong, wrongType } from "../../results/result.ts";
import type { Execute } from "../types/strings.ts";

/** The values of both enums are sent over the wire. */
export const Action = { get: 0, set: 1, increment: 2 } as const;
export const Overflow = { wrap: 0, saturate: 1, fail: 2 } as const;

export interface FieldAccess {
  /** An {@link Action}. */
  readonly action: number;
  /** An {@link Overflow}. */
  readonly overflow: number;
  readonly isSigned: boolean;
  readonly bits: number;
  /** In bits, below 2^32. */
  readonly offset: number;
  /** The new value or the increment; 64 bits, signed. */
  readonly amount: bigint;
}

/** u8 action, u8 overflow, u8 signed, u8 bits, u32 offset, i64 amount; big-endian. */
export function encodeAccess({ action, overflow, isSigned, bits, offset, amount }: FieldAccess): Buffer {
  const bytes = Buffer.allocUnsafe(16);
  bytes[0] = action;
  bytes[1] = overflow;
  bytes[2] = Number(isSigned);
  bytes[3] = bits;
  bytes.writeBigInt64BE(amount, bytes.writeUInt32BE(offset, 4));
  return bytes;
}

function decodeAccess({ buffer }: Span): FieldAccess {
  return {
    action: buffer[0]!,
    overflow: buffer[1]!,
    isSigned: buffer[2] === 1,
    bits: buffer[3]!,
    offset: buffer.readUInt32BE(4),
    amount: buffer.readBigInt64BE(8),
  };
}

/** How long a value must be for these encoded accesses, in bytes. Reads need no room. */
export function endOfWrites(values: readonly Span[]): number {
  let end = 0;
  for (const { action, offset, bits } of values.map(decodeAccess))
    if (action !== Action.get) end = Math.max(end, Math.ceil((offset + bits) / 8));
  return end;
}

/** All accesses must be reads. Returns the value of each field. */
export const getBitFields: Execute<"getBitFields"> = (keyspace, { keys, values }) => {
  const draft = Draft.of(keyspace, keys[0]!);
  return draft === undefined ? wrongType : values.map((value) => draft.read(decodeAccess(value)));
};

/** Returns each field's value (the old one for a `set`), or null if it overflowed and failed. */
export const setBitFields: Execute<"setBitFields"> = (keyspace, { keys, values }) => {
  const draft = Draft.of(keyspace, keys[0]!);
  if (draft === undefined) return wrongType;
  const end = endOfWrites(values);
  if (end > valueSizeBytesMax) return stringTooLong;
  let hasWritten = false;
  const results = values.map((value) => {
    const access = decodeAccess(value);
    const before = draft.read(access);
    if (access.action === Action.get) return before;
    const after = limited(wantedBy(access, before), access);
    if (after === null) return null;
    if (after !== before) draft.write(access, after);
    hasWritten = true;
    return access.action === Action.set ? before : after;
  });
  // As in Redis, a failed write still extends the value, but sends no notification.
  if (!hasWritten) keyspace.by = undefined;
  draft.store(end);
  return results;
};

/** Redis takes a negative value for an unsigned field as a very large one. */
function wantedBy({ action, isSigned, amount }: FieldAccess, before: bigint): bigint {
  if (action === Action.increment) return before + amount;
  return isSigned ? amount : BigInt.asUintN(64, amount);
}

function limited(value: bigint, access: FieldAccess): bigint | null {
  const { isSigned, bits, overflow } = access;
  const wrapped = wrap(value, access);
  if (wrapped === value || overflow === Overflow.wrap) return wrapped;
  if (overflow === Overflow.fail) return null;
  const limit = 1n << BigInt(isSigned ? bits - 1 : bits);
  // Redis's 64-bit distance to the maximum overflows for the very lowest values, which then saturate upwards.
  if (value > 0n || (access.action === Action.set && limit - value > 2n ** 63n)) return limit - 1n;
  return isSigned ? -limit : 0n;
}

function wrap(value: bigint, { isSigned, bits }: FieldAccess): bigint {
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
}

/** A value with changes that aren't stored yet. Only the bytes of the accessed fields are read, stored and replicated. */
class Draft {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  /** Undefined: there is no entry. */
  readonly #length: number | undefined;
  /** Changed bytes by offset. */
  readonly #changed = new Map<number, number>();

  /** Valid until the next look-up. Undefined: the key holds no plain string. */
  static of(keyspace: Keyspace, key: Key): Draft | undefined {
    const length = keyspace.lookUp(key) ? keyspace.valueBytes : undefined;
    return keyspace.isOpaque ? undefined : new Draft(keyspace, key, length);
  }

  private constructor(keyspace: Keyspace, key: Key, length: number | undefined) {
    this.#keyspace = keyspace;
    this.#key = key;
    this.#length = length;
  }

  read(access: FieldAccess): bigint {
    const { first, end, shift } = windowOf(access);
    return wrap(this.#bytesIn(first, end) >> shift, access);
  }

  write(access: FieldAccess, value: bigint): void {
    const { first, end, shift } = windowOf(access);
    const mask = ((1n << BigInt(access.bits)) - 1n) << shift;
    let window = (this.#bytesIn(first, end) & ~mask) | ((value << shift) & mask);
    for (let place = end - 1; place >= first; place--, window >>= 8n)
      this.#changed.set(place, Number(window & 0xffn));
  }

  /** Also pads the value with zeros up to `end`. */
  store(end: number): void {
    const length = this.#length ?? 0;
    const added = Buffer.alloc(Math.max(end - length, 0));
    const runs: { readonly place: number; readonly bytes: number[] }[] = [];
    for (const [place, byte] of [...this.#changed].sort(([a], [b]) => a - b)) {
      const last = runs.at(-1);
      if (place >= length) added[place - length] = byte;
      else if (last !== undefined && last.place + last.bytes.length === place) last.bytes.push(byte);
      else runs.push({ place, bytes: [byte] });
    }
    const patches = runs.map(
      ({ place, bytes }): Patch => ({ place, removed: bytes.length, bytes: Buffer.from(bytes) }),
    );
    if (added.length > 0) patches.push({ place: length, removed: 0, bytes: added });
    if (this.#length !== undefined) this.#keyspace.patchEach(this.#key, patches);
    else if (added.length > 0) this.#keyspace.set(this.#key, spanOf(added), 0);
  }

  /** Reads the bytes as one big-endian number, with zeros beyond the end of the value. */
  #bytesIn(first: number, end: number): bigint {
    const storedEnd = Math.min(end, this.#length ?? 0);
    const stored = first < storedEnd ? this.#keyspace.part(first, storedEnd).bytes : undefined;
    let window = 0n;
    for (let place = first; place < end; place++)
      window = (window << 8n) | BigInt(this.#changed.get(place) ?? stored?.[place - first] ?? 0);
    return window;
  }
}

/** The bytes that hold the field, and how many of their bits follow it. */
function windowOf({ offset, bits }: FieldAccess): { first: number; end: number; shift: bigint } {
  const end = Math.ceil((offset + bits) / 8);
  return { first: Math.floor(offset / 8), end, shift: BigInt(8 * end - offset - bits) };
}

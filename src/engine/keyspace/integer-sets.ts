/** Redis keeps a small set of integers sorted, and applications rely on it. Here replies are sorted, so stored sets need no order. */
import { Type } from "../../storage/extension.ts";
import { integerBytesMax, integerOf, smallIntegerAt } from "../../storage/integer.ts";
import { Span, spanOf } from "../../storage/span.ts";
import { PackedCursor } from "./packed.ts";

/** Redis's default `set-max-intset-entries`. */
export const integerSetMembersMax = 512;

/** The packed members of a set: in ascending order if they are few and all 64-bit integers, otherwise unchanged. */
export function inRedisOrder(members: Span): Span {
  if (members.length > integerSetMembersMax * (1 + integerBytesMax)) return members;
  const integers: { readonly value: number | bigint; readonly from: number; readonly end: number }[] = [];
  for (const all = new PackedCursor(Type.set, members); all.next();) {
    const { bytes, nameFrom, nameTo, from, end } = all;
    const small = smallIntegerAt(bytes, nameFrom, nameTo);
    const value = Number.isNaN(small) ? integerOf(new Span().of(bytes, nameFrom, nameTo).buffer) : small;
    if (value === undefined || integers.length === integerSetMembersMax) return members;
    integers.push({ value, from, end });
  }
  const sorted = Buffer.allocUnsafe(members.length);
  let at = 0;
  for (const { from, end } of integers.sort((a, b) => (a.value < b.value ? -1 : 1))) {
    for (let i = from; i < end; i++) sorted[at++] = members.bytes[i]!;
  }
  return spanOf(sorted);
}

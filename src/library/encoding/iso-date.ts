import type { dateOf } from "../../base/runtime.ts";

const form = Buffer.from("0000-00-00T00:00:00.000Z");

/** Like `toJSON`. V8's own formatting takes longer than all the rest of encoding a row. */
export function isoTextOf(date: ReturnType<typeof dateOf>): string | null {
  const year = date.getUTCFullYear();
  if (!(year >= 0 && year <= 9_999)) return date.toJSON();
  writeDigits(year, 0, 4);
  writeDigits(date.getUTCMonth() + 1, 5, 7);
  writeDigits(date.getUTCDate(), 8, 10);
  writeDigits(date.getUTCHours(), 11, 13);
  writeDigits(date.getUTCMinutes(), 14, 16);
  writeDigits(date.getUTCSeconds(), 17, 19);
  writeDigits(date.getUTCMilliseconds(), 20, 23);
  return form.toString("latin1");
}

function writeDigits(number: number, from: number, to: number): void {
  for (let at = to - 1, rest = number; at >= from; at--, rest = (rest / 10) | 0)
    form[at] = 0x30 + (rest % 10);
}

/** Which arguments of a request are its keys. */

import { smallIntegerAt } from "../../storage/integer.ts";
import type { KeySpec } from "./command-metadata.ts";
import type { CommandSpec } from "./command-table.ts";

/** The positions of the keys in `args`, in key spec order; undefined if a key count is invalid. */
export function keyPositions(spec: CommandSpec, args: readonly Buffer[]): number[] | undefined {
  let positions: number[] | undefined;
  for (const keySpec of spec.keySpecs) {
    if (keySpec.flags.includes("not_key")) continue;
    const found = positionsOf(keySpec, args);
    if (found === undefined) return undefined;
    // Nearly all commands have a single key spec.
    positions = positions === undefined ? found : positions.concat(found);
  }
  return positions ?? [];
}

/** Like {@link keyPositions}, for one key spec. */
export function positionsOf(
  { index, kind, numbers }: KeySpec,
  args: readonly Buffer[],
): number[] | undefined {
  const [a, b, c] = numbers;
  if (kind === "keynum") {
    const digits = args[index + a];
    const count = digits === undefined ? Number.NaN : smallIntegerAt(digits, 0, digits.length);
    if (!(count >= 0 && index + b + (count - 1) * c < args.length)) return undefined;
    return sequence(index + b, count, c);
  }
  const last = Math.min(a < 0 ? args.length + a : index + a, args.length - 1);
  return sequence(index, last < index ? 0 : Math.floor((last - index) / b) + 1, b);
}

/** Allocated at once, because growing the list of a request with 100,000 keys would delay other clients. */
function sequence(first: number, count: number, step: number): number[] {
  const positions = new Array<number>(count);
  for (let i = 0; i < count; i++) positions[i] = first + i * step;
  return positions;
}

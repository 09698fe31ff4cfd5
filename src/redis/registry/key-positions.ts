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
  const positions: number[] = [];
  if (kind === "keynum") {
    const digits = args[index + a];
    const count = digits === undefined ? Number.NaN : smallIntegerAt(digits, 0, digits.length);
    if (!(count >= 0 && index + b + (count - 1) * c < args.length)) return undefined;
    for (let i = 0; i < count; i++) positions.push(index + b + i * c);
    return positions;
  }
  const last = a < 0 ? args.length + a : index + a;
  for (let i = index; i <= last && i < args.length; i += b) positions.push(i);
  return positions;
}

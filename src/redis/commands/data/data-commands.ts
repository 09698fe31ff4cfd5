/** The command groups that have planners. EXEC needs them, and is a command itself. */
import type { CommandDefinitions } from "../../execution/command-definition.ts";
import { bitmapCommands } from "./bitmaps.ts";
import { dumpCommands } from "./dumps.ts";
import { fieldAccessCommands } from "./field-access.ts";
import { fieldExpiryCommands } from "./field-expiry.ts";
import { hashCommands } from "./hashes.ts";
import { hyperLogLogCommands } from "./hyperloglogs.ts";
import { keyCommands } from "./keys.ts";
import { listCommands } from "./lists.ts";
import { moveCommands } from "./moves.ts";
import { scriptCommands } from "./scripts.ts";
import { setCommands } from "./sets.ts";
import { sortedCombinationCommands } from "./sorted-combinations.ts";
import { sortedRangeCommands } from "./sorted-ranges.ts";
import { sortedSetCommands } from "./sorted-sets.ts";
import { stringCommands } from "./strings.ts";

export const dataCommands: CommandDefinitions = {
  ...stringCommands,
  ...bitmapCommands,
  ...dumpCommands,
  ...fieldAccessCommands,
  ...fieldExpiryCommands,
  ...hashCommands,
  ...hyperLogLogCommands,
  ...keyCommands,
  ...listCommands,
  ...moveCommands,
  ...scriptCommands,
  ...setCommands,
  ...sortedCombinationCommands,
  ...sortedRangeCommands,
  ...sortedSetCommands,
};

/** DUMP and RESTORE. The payload is in ringcache's own format, which Redis can't read. */

import { Code, ofKey, operation } from "../../../engine/keyspace/operation.ts";
import { replaces } from "../../../engine/operations/types/keys.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { expiryOf, notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import { chunked } from "./chunked/chunked.ts";
import { restores } from "./chunked/restore.ts";

const frequencyMax = 255n;

/**
 * RESTORE key ttl bytes [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]. The last two options are
 * hints for Redis's eviction and have no effect here.
 */
const restore: Planner = (args, nowMs) => {
  let flags = 0;
  let isFromNow = true;
  for (let i = 4; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "REPLACE") flags = replaces;
    else if (word === "ABSTTL") isFromNow = false;
    else if ((word === "IDLETIME" || word === "FREQ") && args[i + 1] !== undefined) {
      const value = integerOf(args[++i]!);
      if (value === undefined) return notAnInteger;
      if (value < 0n && word === "IDLETIME") return "ERR Invalid IDLETIME value, must be >= 0";
      if (word === "FREQ" && (value < 0n || value > frequencyMax)) {
        return "ERR Invalid FREQ value, must be >= 0 and <= 255";
      }
    } else return syntaxError;
  }
  const ttl = integerOf(args[2]!);
  if (ttl === undefined) return notAnInteger;
  if (ttl < 0n) return "ERR Invalid TTL value, must be >= 0";
  const expiresAtMs = ttl === 0n ? 0 : expiryOf(ttl, 1, isFromNow, nowMs);
  if (expiresAtMs === undefined) return "ERR Invalid TTL value, must be >= 0";
  return planOfOne(operation(Code.restore, [args[1]!], { flags, expiry: expiresAtMs, payload: args[3]! }));
};

export const dumpCommands = defineCommands("generic", {
  dump: {
    summary: "Exports a value in the format that RESTORE reads",
    since: "2.6.0",
    arity: 2,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    plan: ([, key]) => planOfOne(ofKey(Code.dump, key!)),
  },
  restore: {
    summary: "Imports a value that DUMP exported",
    since: "2.6.0",
    arity: -4,
    flags: "write denyoom",
    categories: "keyspace write slow dangerous",
    keys: [keyAt(1, "OW update")],
    ...chunked(restore, restores),
  },
});

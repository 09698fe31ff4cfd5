/**
 * The entry in which a partition remembers what was restored into it from attics (see `node/backup/restore-log.ts`).
 * It is stored as a fragment: that hides it from clients and backups, and it is replicated with the keys it describes.
 */
import { Type } from "../../../storage/extension.ts";
import { type Key, keyOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { reservedKey } from "../../keyspace/fragments.ts";
import type { OperationOf } from "../../keyspace/operation.ts";
import { Code, operation } from "../../keyspace/operation.ts";
import { flagged } from "../../keyspace/packed.ts";
import type { Execute } from "./strings.ts";

export const restoreLogKey: Key = keyOf(reservedKey("restored"));
/** Counted from the last restore. Without the log, a later restore reports conflicts that it could have resolved. */
const keptMs = 30 * 24 * 3_600_000;

/** `version` is that of the log being replaced, or 0 if there is none. */
export function logRestoreOf(
  log: Uint8Array,
  version: number,
  tokenEpoch: number,
): OperationOf<"logRestore"> {
  return operation(Code.logRestore, [], { version, tokenEpoch, log });
}

/** Returns the version of this write, or 0 if the log has changed. Like a failed guard, 0 ends the atomic batch. */
export const logRestore: Execute<"logRestore"> = (keyspace, { numbers, values }) => {
  const version = numbers[At.logRestore.version]!;
  const tokenEpoch = numbers[At.logRestore.tokenEpoch]!;
  if (tokenEpoch !== keyspace.tokenEpoch || version !== (keyspace.peek(restoreLogKey)?.version ?? 0))
    return 0;
  const log = values[At.logRestore.log]!.buffer;
  keyspace.setFlagged(restoreLogKey, flagged(Type.string, log, true), keyspace.nowMs + keptMs);
  return keyspace.version;
};

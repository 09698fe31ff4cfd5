/** A request to run a script, and its reply. */
import { isErrorReply } from "../lua/conversions.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { Script } from "./script-cache.ts";

export interface Evaluation {
  readonly script: Script;
  /** With their database's prefix. */
  readonly keys: readonly Buffer[];
  readonly args: readonly Buffer[];
  readonly isReadOnly: boolean;
  /** If given, the script is stopped before it writes or publishes, and this is called. */
  readonly onWrite?: () => void;
}

/** A script's own error is counted, but never taken for a limit error, whatever it says. */
export function writeScriptReply(out: ReplyWriter, reply: Buffer): void {
  if (isErrorReply(reply)) out.errorLatin1(reply.toString("latin1", 1, reply.length - 2));
  else out.raw(reply);
}

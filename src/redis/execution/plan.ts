/** A request translated into operations, with the function that turns their results into its reply. */
import type { Result } from "../../engine/results/result.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { Call } from "./call.ts";
import type { OperationList } from "./operation-list.ts";

export interface Plan {
  readonly operations: OperationList;
  /**
   * Writes one complete reply. With `values`, the reply is an array of all results, written as they arrive,
   * in which keys of other types than string count as missing.
   */
  readonly reply: ((out: ReplyWriter, results: readonly Result[]) => void) | "values";
  /**
   * Its one operation may exceed a limit, depending on the data. It has then changed nothing, and the command's `across`
   * handler takes over. Later requests for its keys wait for it.
   */
  readonly mayEscalate?: true;
  /** A side effect that runs after the reply is written, which may be before the commit. It receives no results if the reply is `values`. */
  readonly after?: (call: Call, results: readonly Result[]) => void;
}

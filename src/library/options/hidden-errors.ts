/** `onError`: failures of a load that its caller does not see. */

import { isError, messageOf } from "../../base/errors.ts";
import { warnOnce } from "../../config/options.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";

export interface ErrorContext {
  readonly key: string;
  /** Empty for the cache itself. */
  readonly namespace: string;
  /**
   * `factory`: a refresh failed, and the previous value was served. `unavailable`: the cache was unreachable, and the
   * factory ran without it. `store`: the loaded value could not be stored. `decode`: the stored value was unreadable
   * and is loaded again.
   */
  readonly reason: "factory" | "unavailable" | "store" | "decode";
}

export type ErrorHandler = (error: Error, context: ErrorContext) => void;

/** Never rejects: a handler that throws or rejects must not fail the load. */
export async function callErrorHandler(
  onError: ErrorHandler,
  error: unknown,
  context: ErrorContext,
): Promise<void> {
  try {
    await onError(isError(error) ? error : new Error(messageOf(error), { cause: error }), context);
  } catch (thrown) {
    warnOnce("onError", () => `onError threw: ${redactedMessageOf(thrown)}`);
  }
}

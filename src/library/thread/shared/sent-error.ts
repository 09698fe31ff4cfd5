/** Carries an error to the application's thread. Structured cloning would lose its class and its code. */
import {
  type ErrorCode,
  isError,
  messageOf,
  type Outcome,
  RingcacheError,
  stackOf,
} from "../../../base/errors.ts";

export interface SentError {
  readonly name: string;
  readonly message: string;
  readonly stack: string | undefined;
  readonly code: string | undefined;
  /** Present for a `RingcacheError`. */
  readonly outcome: Outcome | undefined;
  readonly cause: SentError | undefined;
}

const causesMax = 4;

export function sentErrorOf(thrown: unknown, depth = 0): SentError {
  const { code, cause } = (isError(thrown) ? thrown : {}) as { code?: unknown; cause?: unknown };
  return {
    name: isError(thrown) ? thrown.name : "Error",
    message: messageOf(thrown),
    stack: stackOf(thrown),
    code: typeof code === "string" ? code : undefined,
    outcome: thrown instanceof RingcacheError ? thrown.outcome : undefined,
    cause: cause === undefined || depth === causesMax ? undefined : sentErrorOf(cause, depth + 1),
  };
}

/** Restores a `RingcacheError`. Any other error is wrapped in an INTERNAL error with the same stack frames. */
export function errorOf(sent: SentError): RingcacheError {
  const cause = restoreError(sent);
  if (cause instanceof RingcacheError) return cause;
  const error = new RingcacheError("INTERNAL", cause.message, { cause, outcome: "unknown" });
  return Object.assign(error, { stack: `${error.name}: ${cause.stack}` });
}

export function restoreError({ name, message, stack, code, outcome, cause: sentCause }: SentError): Error {
  const cause = sentCause && restoreError(sentCause);
  const error =
    outcome === undefined
      ? Object.assign(
          new Error(message, cause && { cause }),
          name !== "Error" && { name },
          code !== undefined && { code },
        )
      : new RingcacheError(code as ErrorCode, message, { cause, outcome });
  error.stack = stack ?? `${name}: ${message}`;
  return error;
}

/** The results of a call with many keys. */
import { brand } from "../../base/brand.ts";
import { counted } from "../../base/counted.ts";
import { messageOf, RingcacheError } from "../../base/errors.ts";

/** Results by key, in request order. */
export class Results<T> extends Map<string, T> {
  /** The failed keys. A cache's call rejects with a {@link BatchError} if there is one. */
  readonly errors: Map<string, Error> = new Map();
}

/** BATCH_FAILED: a call with many keys has failed for some of them. The `cause` is the first of their errors. */
export class BatchError<T = unknown> extends RingcacheError {
  /** The results of the other keys, and the failed keys in `results.errors`. */
  readonly results: Results<T>;

  /** @internal */
  constructor(method: string, results: Results<T>, writes: boolean) {
    const errors = [...results.errors.values()] as RingcacheError[];
    const mayHaveWritten =
      (writes && results.size > 0) || errors.some((error) => error?.outcome === "unknown");
    super("BATCH_FAILED", `${method} failed for ${counted(errors.length, "key")}: ${messageOf(errors[0])}`, {
      cause: errors[0],
      outcome: mayHaveWritten ? "unknown" : "none",
    });
    this.results = results;
    // Logging the error must not print the values.
    Object.defineProperty(this, "results", { enumerable: false });
  }
}
brand(BatchError, "BatchError");

/** Throws BATCH_FAILED if a key has failed. */
export function requireComplete<T>(results: Results<T>, method: string, writes = false): Results<T> {
  if (results.errors.size > 0) throw new BatchError(method, results, writes);
  return results;
}

/** Rejects with the error of the first failed key, for interfaces that don't know {@link BatchError}. */
export async function orFirstError<T>(batch: Promise<Results<T>>): Promise<Results<T>> {
  const results = await settledBatch(batch);
  for (const error of results.errors.values()) throw error;
  return results;
}

/** Resolves even if keys have failed, for callers that examine `errors`. */
export function settledBatch<T>(batch: Promise<Results<T>>): Promise<Results<T>> {
  return batch.catch((error: unknown) => {
    if (error instanceof BatchError) return error.results as Results<T>;
    throw error;
  });
}

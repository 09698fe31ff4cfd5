/** Retries transient failures on any member that responds, so that long commands survive node restarts. */

import { backoff } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import { CommandError } from "../args/command-error.ts";
import { exchange, parseJsonResponse, type RequestContext, UnreachableError } from "./client.ts";
import { Members } from "./members.ts";

const pauseMs = backoff({ firstMs: 50, maxMs: 1_000 });

/** A failure that may not recur on a retry. */
export class TransientError extends CommandError {}

export class RetryPolicy {
  readonly #context: RequestContext;
  readonly #members: Members;
  #hasAnswered = false;

  constructor(context: RequestContext) {
    this.#context = context;
    this.#members = new Members(context);
  }

  /**
   * Calls `step` with a member's URL and retries until `--timeout` expires. Connection errors are retried
   * only if a node has responded before.
   */
  async retry<T>(step: (url: string) => Promise<T>): Promise<T> {
    const { runtime, values } = this.#context;
    const endMs = runtime.monotonicMs() + values.timeout;
    for (let retries = 0; ; retries++) {
      try {
        return await step(this.#members.url);
      } catch (error) {
        const leftMs = endMs - runtime.monotonicMs();
        const isRetryable =
          error instanceof TransientError || (error instanceof UnreachableError && this.#hasAnswered);
        if (!isRetryable || leftMs <= 0) throw error;
        await sleep(runtime, Math.min(pauseMs(retries), leftMs));
        // Fail over to another member.
        if (error instanceof UnreachableError) await this.#members.status(leftMs).catch(() => undefined);
      }
    }
  }

  /** Sends a POST and returns the body of a 200 response. Throws a {@link TransientError} for a 503. */
  async post(url: string, path: string, body?: Buffer): Promise<Buffer> {
    const answer = await exchange(this.#context, "POST", path, body, { url });
    this.#hasAnswered = true;
    if (answer.status === 200) return answer.body;
    try {
      parseJsonResponse(this.#context, answer.status, answer.body, { url });
    } catch (error) {
      throw answer.status === 503 ? new TransientError(messageOf(error), 1) : error;
    }
    throw new CommandError(`The node answered with HTTP status ${answer.status}.`, 1);
  }
}

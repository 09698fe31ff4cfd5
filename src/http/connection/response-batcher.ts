/**
 * Holds responses until all requests of the current tick have been read, then sends them together.
 * Alternating reads and writes would wake the client for each response, which was measured to cost 50% more
 * per request. A lone response is still sent in the same tick.
 */
import type { ServerResponse } from "node:http";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

/** A queued response, with the function that writes it. */
interface QueuedResponse {
  readonly res: ServerResponse;
  readonly status: number;
  readonly body: string;
  readonly send: (res: ServerResponse, status: number, body: string) => void;
}

/** Bounded by the number of requests in progress. */
export class ResponseBatcher {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #flush = (): void => this.#sendAll();
  #responses: QueuedResponse[] = [];

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  add(res: ServerResponse, status: number, body: string, send: QueuedResponse["send"]): void {
    if (this.#responses.push({ res, status, body, send }) === 1) this.#runtime.soon(this.#flush);
  }

  #sendAll(): void {
    const answers = this.#responses;
    this.#responses = [];
    for (const { res, status, body, send } of answers) {
      try {
        send(res, status, body);
      } catch (thrown) {
        // One failure must not affect the other responses.
        this.#log.error(
          { event: "defect-survived", where: "http", err: thrown },
          `internal error while sending an HTTP response: ${messageOf(thrown)}`,
        );
        res.destroy();
      }
    }
  }
}

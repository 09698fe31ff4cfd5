/**
 * Holds the answers to operations until all requests that came in with them have been read, and sends them together.
 * Between reading and writing in turns, each answer would wake its client for itself: measured, a request costs half
 * as much again. An answer that is alone goes out in the same event-loop turn.
 */
import type { ServerResponse } from "node:http";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

/** One answer; `send` puts it on the wire. */
interface HttpAnswer {
  readonly res: ServerResponse;
  readonly status: number;
  readonly body: string;
  readonly send: (res: ServerResponse, status: number, body: string) => void;
}

/** It holds at most one answer per request under way. */
export class Outbox {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #flush = (): void => this.#sendAll();
  #answers: HttpAnswer[] = [];

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  add(res: ServerResponse, status: number, body: string, send: HttpAnswer["send"]): void {
    if (this.#answers.push({ res, status, body, send }) === 1) this.#runtime.soon(this.#flush);
  }

  #sendAll(): void {
    const answers = this.#answers;
    this.#answers = [];
    for (const { res, status, body, send } of answers) {
      try {
        send(res, status, body);
      } catch (thrown) {
        // The others aren't to pay for it.
        this.#log.error(
          { event: "defect-survived", where: "http", err: thrown },
          `internal error while sending an HTTP response: ${messageOf(thrown)}`,
        );
        res.destroy();
      }
    }
  }
}

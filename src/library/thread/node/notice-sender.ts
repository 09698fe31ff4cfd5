/** Sends the node's log lines, warnings and spans to the application, and drops them if too many are unread. */

import type { Log } from "../../../telemetry/log.ts";
import type { LogLevel } from "../../../telemetry/log-events.ts";
import { Flag, type Notice } from "../shared/messages.ts";
import { sentErrorOf } from "../shared/sent-error.ts";

/** The limit on unread notices. Spans are dropped at half the limit, so that they don't crowd out log lines. */
const unreadMax = 4_096;

export class NoticeSender {
  readonly log: Log;
  readonly #flags: Int32Array;
  readonly #post: (notice: Notice) => void;
  #droppedLines = 0;

  constructor(flags: Int32Array, post: (notice: Notice) => void) {
    this.#flags = flags;
    this.#post = post;
    const at = (level: LogLevel) => (fields: object, message: string) => this.#write(level, fields, message);
    this.log = { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
  }

  /** Returns false if the notice was dropped. */
  send(notice: Notice): boolean {
    const limit = notice.type === "serverSpan" ? unreadMax / 2 : unreadMax;
    if (Atomics.load(this.#flags, Flag.unreadNotices) >= limit) return false;
    this.#post(notice);
    Atomics.add(this.#flags, Flag.unreadNotices, 1);
    return true;
  }

  #write(level: LogLevel, given: object, message: string): void {
    const lines = this.#droppedLines;
    if (lines > 0) {
      const text = `${lines} log lines were dropped while the event loop was blocked`;
      if (this.send({ type: "log", level: "warn", fields: { event: "log-dropped", lines }, message: text }))
        this.#droppedLines = 0;
    }
    const { err, ...fields } = given as { err?: unknown };
    if (!this.send({ type: "log", level, fields, message, ...("err" in given && { err: sentErrorOf(err) }) }))
      this.#droppedLines++;
  }
}

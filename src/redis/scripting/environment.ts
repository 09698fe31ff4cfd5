/** What a script sees of its node, wherever it runs. */
import type { CommandDefinitions } from "../execution/command-definition.ts";
import { commandOf } from "../execution/dispatch.ts";
import type { RedisContext } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";

const warningLevel = 3;

export class Environment {
  readonly context: RedisContext;
  readonly definitions: CommandDefinitions;
  readonly timeoutMs: number;
  #lastMicros = 0;

  constructor(context: RedisContext, definitions: CommandDefinitions, timeoutMs: number) {
    this.timeoutMs = timeoutMs;
    this.context = context;
    this.definitions = definitions;
  }

  /** Returns the command that a script calls, or an error message. */
  commandOf(args: readonly Buffer[], isReadOnly: boolean): CommandSpec | string {
    const spec = commandOf(this.context.commands, args);
    if (typeof spec === "string") {
      if (spec.startsWith("ERR wrong number"))
        return "ERR Wrong number of args calling Redis command from script";
      this.context.counts.refusals.note(spec);
      return "ERR Unknown Redis command called from script";
    }
    // Redis allows WAIT since 7.2.
    if (spec.flags.has("noscript") && spec.name !== "wait")
      return "ERR This Redis command is not allowed from script";
    if (isReadOnly && (spec.flags.has("write") || isPublish(spec)))
      return "ERR Write commands are not allowed from read-only scripts.";
    return spec;
  }

  /** A script's time in microseconds. Calls within one millisecond get different times. See `ScriptClock` for `earliestMicros`. */
  time(nowMs: number, earliestMicros: number): number {
    const micros = Math.floor(nowMs) * 1_000;
    const isSameMs = this.#lastMicros >= micros && this.#lastMicros < micros + 1_000;
    this.#lastMicros = isSameMs ? this.#lastMicros + 1 : micros;
    return Math.max(this.#lastMicros, earliestMicros);
  }

  log(sha: string, level: number, message: string): void {
    const text = Buffer.from(message, "latin1").toString();
    const { log } = this.context;
    if (level === warningLevel) log.warn({ event: "script-warning", sha, text }, "a script logged a warning");
    else log.info({ event: "script-notice", sha, text }, "a script logged a notice");
  }
}

export function timeReply(micros: number): Buffer {
  const parts = [Math.floor(micros / 1e6), micros % 1e6].map(String);
  return Buffer.from(`*2\r\n${parts.map((part) => `$${part.length}\r\n${part}\r\n`).join("")}`);
}

export function isPublish({ name }: CommandSpec): boolean {
  return name === "publish" || name === "spublish";
}

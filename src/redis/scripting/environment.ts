/** What a script sees of its node, wherever it runs. */
import type { CommandDefinitions } from "../execution/command-definition.ts";
import type { RedisContext } from "../execution/context.ts";
import { commandOf } from "../execution/dispatch.ts";
import type { CommandSpec } from "../registry/command-table.ts";

const warningLevel = 3;
const logCharsMax = 1_024;

export class Environment {
  readonly context: RedisContext;
  readonly definitions: CommandDefinitions;
  #lastMicros = 0;

  constructor(context: RedisContext, definitions: CommandDefinitions) {
    this.context = context;
    this.definitions = definitions;
  }

  /** The command that a script calls, or an error's text. */
  commandOf(args: readonly Buffer[], isReadOnly: boolean): CommandSpec | string {
    const spec = commandOf(this.context.commands, args);
    if (typeof spec === "string") {
      if (spec.startsWith("ERR wrong number"))
        return "ERR Wrong number of args calling Redis command from script";
      this.context.counts.refusals.note(spec);
      return "ERR Unknown Redis command called from script";
    }
    if (spec.flags.has("noscript")) return "ERR This Redis command is not allowed from script";
    if (isReadOnly && (spec.flags.has("write") || isPublish(spec)))
      return "ERR Write commands are not allowed from read-only scripts.";
    return spec;
  }

  /** The reply to TIME. Rate limiters use it as a unique member, so calls within one millisecond get different times. */
  time(nowMs: number): Buffer {
    const micros = Math.floor(nowMs) * 1_000;
    const isSameMs = this.#lastMicros >= micros && this.#lastMicros < micros + 1_000;
    this.#lastMicros = isSameMs ? this.#lastMicros + 1 : micros;
    const parts = [Math.floor(this.#lastMicros / 1e6), this.#lastMicros % 1e6].map(String);
    return Buffer.from(`*2\r\n${parts.map((part) => `$${part.length}\r\n${part}\r\n`).join("")}`);
  }

  /** Like Redis by default, it drops the debug and verbose levels. */
  log(sha: string, level: number, message: string): void {
    const text = Buffer.from(message.slice(0, logCharsMax), "latin1").toString();
    const { log } = this.context;
    if (level === warningLevel) log.warn({ event: "script-warning", sha, text }, "a script logged a warning");
    else if (level === warningLevel - 1)
      log.info({ event: "script-notice", sha, text }, "a script logged a notice");
  }
}

function isPublish({ name }: CommandSpec): boolean {
  return name === "publish" || name === "spublish";
}

/** One execution of a script, and what it needs from its caller. */
import type { Span } from "../../storage/span.ts";
import type { Protocol } from "../resp/writer.ts";
import type { JsonSettings } from "./json-settings.ts";

/** What a script needs of a command. */
export const Need = {
  reply: 0,
  /** The script discards the reply, but an error would stop it. */
  success: 1,
  /** The script discards both the reply and any error. */
  effect: 2,
  /** `redis.acl_check_cmd`: the command is not executed. */
  permission: 3,
} as const;
export type Need = (typeof Need)[keyof typeof Need];

export interface ScriptCommand {
  readonly args: readonly Buffer[];
  readonly protocol: Protocol;
  readonly need: Need;
}

export interface ScriptHost {
  /** Returns bytes that start with the command's reply in RESP. Undefined suspends the script. */
  call(command: ScriptCommand): Buffer | undefined;
  log(level: number, message: string): void;
  /** For `os.clock`. */
  monotonicMs(): number;
}

export interface Invocation {
  readonly sha: string;
  readonly source: Span;
  readonly keys: readonly Span[];
  readonly args: readonly Span[];
  /** From 0 to 1. */
  readonly seed: number;
}

/** A Lua thread, and the reference that keeps it alive. */
export interface Thread {
  readonly state: number;
  readonly reference: number;
}

/** How a script called a command, which decides how it gets the reply. */
export interface CallStyle {
  /** An error reply is a Lua error, as for `redis.call`. */
  readonly raises: boolean;
  /** The function is the first argument of Lua's `pcall`, which returns a status first and catches the error. */
  readonly isProtected: boolean;
}

export class Run {
  readonly invocation: Invocation;
  readonly host: ScriptHost;
  protocol: Protocol = 2;
  randomState: number;
  json: JsonSettings | undefined;
  loggedLines = 0;
  /** The host had no reply. If the thread couldn't yield, an error unwinds it, which the script must not catch. */
  isSuspended = false;
  /** The style of the pending call. */
  style: CallStyle | undefined;
  /** Set while the script can be resumed. `tables` are references to KEYS and ARGV. */
  yielded: { readonly interpreter: symbol; readonly thread: Thread; readonly tables: number[] } | undefined;
  /** Steps used by the last start or resumption. */
  steps = 0;

  constructor(invocation: Invocation, host: ScriptHost) {
    this.invocation = invocation;
    this.host = host;
    this.randomState = Math.floor(invocation.seed * 2 ** 48);
  }
}

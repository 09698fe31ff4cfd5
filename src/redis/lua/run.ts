/** One execution of a script, and what it needs from its caller. */
import type { Span } from "../../storage/span.ts";
import type { Protocol } from "../resp/writer.ts";
import type { JsonSettings } from "./json-settings.ts";

export interface ScriptHost {
  /** Returns bytes that start with the command's reply in RESP. Undefined suspends the script. */
  call(args: readonly Buffer[], protocol: Protocol): Buffer | undefined;
  /** As {@link call}, for `redis.acl_check_cmd`. */
  isPermitted(args: readonly Buffer[]): Buffer | undefined;
  log(level: number, message: string): void;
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

/** How a script asked for a command, which decides how it gets the reply. */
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
  /** The host had no reply. If the thread couldn't yield, an error unwinds it, which the script must not catch. */
  isSuspended = false;
  /** Of the pending call. */
  style: CallStyle | undefined;
  /** Set while it can be resumed. `tables` are references to KEYS and ARGV. */
  yielded: { readonly interpreter: symbol; readonly thread: Thread; readonly tables: number[] } | undefined;
  /** Used by the last start or resumption. */
  steps = 0;

  constructor(invocation: Invocation, host: ScriptHost) {
    this.invocation = invocation;
    this.host = host;
    this.randomState = Math.floor(invocation.seed * 2 ** 48);
  }
}

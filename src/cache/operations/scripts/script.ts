/** What native scripts are made of: the commands that their texts call, with the errors that Redis gives for them. */
import { Type } from "../../../storage/extension.ts";
import { integerMax, integerOf } from "../../../storage/integer.ts";
import { type Key, type Span, spanOf } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { expiresAtMsMax } from "../../keyspace/limits.ts";
import { Code, type Operation } from "../../keyspace/operation.ts";
import { isFailure, type Result, wrongType } from "../../keyspace/result.ts";
import { add, deltaOf, type Execute } from "../types/strings.ts";

export type Native = (script: Script) => Result;

/** One that ends a script, with the line of its text. */
export class ScriptError extends Error {
  readonly line: number;

  constructor(text: string, line: number) {
    super(text);
    this.line = line;
  }
}

const notAnInteger = "ERR value is not an integer or out of range";
const noArgument = "ERR Lua redis lib command arguments must be strings or integers";

/** What a script works with: one of its keys, the first unless it says otherwise, and its arguments. */
export class Script {
  readonly space: Keyspace;
  readonly keys: readonly Key[];
  readonly #which: number;
  readonly #args: readonly string[];

  constructor(space: Keyspace, keys: readonly Key[], args: readonly string[], which = 0) {
    this.space = space;
    this.keys = keys;
    this.#args = args;
    this.#which = which;
  }

  /** The same with another of its keys. */
  on(which: number): Script {
    return new Script(this.space, this.keys, this.#args, which);
  }

  get key(): Key {
    const key = this.keys[this.#which];
    if (key === undefined) throw new ScriptError(noArgument, 1);
    return key;
  }

  get argc(): number {
    return this.#args.length;
  }

  /** The argument's text; empty if it is missing. */
  text(i: number): string {
    return this.#args[i] ?? "";
  }

  number(i: number): number {
    return Number(this.text(i));
  }

  /** For a command that is given the argument as it is. */
  given(i: number, line: number): string {
    const text = this.#args[i];
    if (text === undefined) throw new ScriptError(noArgument, line);
    return text;
  }

  /** What the text calculates with. */
  operand(i: number, line: number): number {
    const text = this.text(i).trim();
    const number = text === "" ? Number.NaN : Number(text);
    if (Number.isNaN(number)) {
      throw new ScriptError(`ERR user_script:${line}: attempt to perform arithmetic on a nil value`, line);
    }
    return number;
  }

  /** Of a range of scores: Redis takes nothing for 0. */
  bound(i: number, line: number): number {
    return this.#args[i] === "" ? 0 : this.operand(i, line);
  }

  /** The same, if a command takes whole numbers only: it fails before anything has changed. */
  whole(i: number, line: number): number {
    const number = this.operand(i, line);
    if (!Number.isSafeInteger(number)) throw new ScriptError(notAnInteger, line);
    return number;
  }

  incr(line: number, delta = "1"): number {
    const by = integerOf(Buffer.from(delta, "latin1"));
    if (by === undefined) throw new ScriptError(notAnInteger, line);
    const { numbers, values = [] } = deltaOf(by);
    return Number(this.call(line, add, { values: values.map(spanOf), numbers }));
  }

  value(line: number): string | undefined {
    const value = this.space.read(this.key);
    if (this.space.type !== Type.string) throw new ScriptError(wrongType.failure, line);
    return value?.latin1;
  }

  /** Whether the key has this argument as its value: it is somebody's token. */
  holds(i: number, line: number): boolean {
    const value = this.value(line);
    return value !== undefined && value === this.#args[i];
  }

  exists(): boolean {
    return this.space.lookUp(this.key);
  }

  delete(): number {
    return this.space.delete(this.key) ? 1 : 0;
  }

  /** Carries out an operation on the key. */
  call(line: number, execute: Execute, given: Partial<Operation>): Result {
    const operation = {
      code: Code.script,
      keys: [this.key],
      values: noValues,
      numbers: [],
      flags: 0,
      ...given,
    };
    const result = execute(this.space, operation);
    if (isFailure(result)) throw new ScriptError(result.failure, line);
    return result;
  }

  /** Milliseconds that are left; -1 if it doesn't expire, -2 if it isn't there. */
  pttl(): number {
    const entry = this.space.peek(this.key);
    if (entry === undefined) return -2;
    return entry.expiresAtMs === 0 ? -1 : entry.expiresAtMs - this.space.nowMs;
  }

  pexpire(text: string, line: number, unitMs = 1): void {
    this.space.touch(this.key, this.#expiryOf(text, line, unitMs, "expire", false));
  }

  /** `SET key value EX|PX`, with NX if it is only for a key that isn't there. */
  set(value: string, ttl: string, line: number, unitMs: number, onlyIfNew: boolean): void {
    const expiresAtMs = this.#expiryOf(ttl, line, unitMs, "set", true);
    if (onlyIfNew && this.space.peek(this.key) !== undefined) return;
    this.space.set(this.key, spanOf(Buffer.from(value, "latin1")), expiresAtMs);
  }

  #expiryOf(text: string, line: number, unitMs: number, command: string, positive: boolean): number {
    const amount = integerOf(Buffer.from(text, "latin1"));
    if (amount === undefined) throw new ScriptError(notAnInteger, line);
    const ttlMs = amount * BigInt(unitMs);
    if ((positive && ttlMs <= 0n) || ttlMs > integerMax - BigInt(Math.ceil(this.space.nowMs))) {
      throw new ScriptError(`ERR invalid expire time in '${command}' command`, line);
    }
    return Math.min(Math.max(this.space.nowMs + Number(ttlMs), 1), expiresAtMsMax);
  }
}

const noValues: readonly Span[] = [];

import { Type } from "../../../storage/extension.ts";
import { integerMax, integerOf } from "../../../storage/integer.ts";
import { type Key, type Span, spanOf } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { expiresAtMsMax } from "../../keyspace/limits.ts";
import type { CodeOf, Name } from "../../keyspace/operation.ts";
import { type ArgumentsOf, Code, type Operation, operation } from "../../keyspace/operation.ts";
import type { OperationResults } from "../../results/declared.ts";
import { isFailure, type Result, wrongType } from "../../results/result.ts";
import { hasMembers } from "../types/collections.ts";
import { rename } from "../types/keys.ts";
import { add, deltaOf, type Execute } from "../types/strings.ts";
import { type Access, notAnInteger, ScriptError } from "./script-error.ts";

export const secondMs = 1_000;

/** Text must be in Redis's strict integer syntax; a number must have no fraction. */
export type Integer = string | number;

export function bytesOf(text: string): Span {
  return spanOf(Buffer.from(text, "latin1"));
}

/** One key of a script call. Methods throw a {@link ScriptError} with the message of the equivalent Redis command. */
export class ScriptKey {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  readonly #index: number;

  constructor(keyspace: Keyspace, key: Key, index: number) {
    this.#keyspace = keyspace;
    this.#key = key;
    this.#index = index;
  }

  exists(): boolean {
    return this.#keyspace.lookUp(this.#key);
  }

  get(): string | undefined {
    const value = this.#keyspace.read(this.#key);
    if (this.#keyspace.type !== Type.string) throw this.error("read", wrongType.failure);
    return value?.latin1;
  }

  /** The value and the PTTL, as reply items. */
  getWithTtl(): Result[] {
    const value = this.get();
    return [value === undefined ? null : bytesOf(value), this.pttl()];
  }

  hasMember(type: number, name: string): boolean {
    const names = [bytesOf(name)];
    const [found] = this.execute("read", hasMembers, Code.hasMembers, { flags: type, names });
    return found === 1;
  }

  /** Remaining milliseconds; -1 if the key has no TTL, -2 if it does not exist. */
  pttl(): number {
    const entry = this.#keyspace.peek(this.#key);
    if (entry === undefined) return -2;
    return entry.expiresAtMs === 0 ? -1 : entry.expiresAtMs - this.#keyspace.nowMs;
  }

  set(value: string, ttl?: Integer, unitMs = 1): void {
    this.#keyspace.set(this.#key, bytesOf(value), ttl === undefined ? 0 : this.#expiryOf("set", ttl, unitMs));
  }

  /** Validates the TTL even if the key exists, as SET NX does. */
  setIfAbsent(value: string, ttl: Integer, unitMs = 1): void {
    const expiresAtMs = this.#expiryOf("set", ttl, unitMs);
    if (this.#keyspace.peek(this.#key) === undefined)
      this.#keyspace.set(this.#key, bytesOf(value), expiresAtMs);
  }

  increment(amount: Integer): number {
    return Number(this.execute("update", add, Code.add, deltaOf(this.#integerOf("update", amount))));
  }

  /** A TTL of zero or less deletes the key. */
  expire(ttl: Integer, unitMs = 1): void {
    this.#keyspace.touch(this.#key, this.#expiryOf("expire", ttl, unitMs));
  }

  /** Returns the number of keys deleted. */
  delete(): number {
    return Number(this.#keyspace.delete(this.#key));
  }

  renameTo(target: ScriptKey): void {
    this.#run("update", rename, operation(Code.rename, [this.#key, target.#key]));
  }

  execute<N extends Name>(
    access: Access,
    execute: Execute<N>,
    code: CodeOf<N>,
    given: ArgumentsOf<CodeOf<N>>,
  ): OperationResults[N] {
    return this.#run(access, execute, operation(code, [this.#key], given));
  }

  #run<N extends Name>(access: Access, execute: Execute<N>, request: Operation): OperationResults[N] {
    const result = execute(this.#keyspace, request);
    if (isFailure(result)) throw this.error(access, result.failure);
    return result;
  }

  error(access: Access, message: string): ScriptError {
    return new ScriptError(message, access, this.#index);
  }

  #integerOf(access: Access, value: Integer): bigint {
    const integer = integerOf(Buffer.from(String(value), "latin1"));
    if (integer === undefined) throw this.error(access, notAnInteger);
    return integer;
  }

  #expiryOf(command: "set" | "expire", ttl: Integer, unitMs: number): number {
    const { nowMs } = this.#keyspace;
    const ttlMs = this.#integerOf(command, ttl) * BigInt(unitMs);
    if ((command === "set" && ttlMs <= 0n) || ttlMs > integerMax - BigInt(Math.ceil(nowMs))) {
      throw this.error(command, `ERR invalid expire time in '${command}' command`);
    }
    return Math.min(Math.max(nowMs + Number(ttlMs), 1), expiresAtMsMax);
  }
}

/** HGETDEL, HGETEX and HSETEX, as in Redis 8. */

import { Code, type Operation, operation } from "../../../engine/keyspace/operation.ts";
import { FieldFlag, meetsCondition } from "../../../engine/operations/types/field-access.ts";
import { persists } from "../../../engine/operations/types/field-expiry.ts";
import type { Result } from "../../../engine/results/result.ts";
import { Type } from "../../../storage/extension.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import type { Steps } from "../../execution/steps.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { numberOf, wordOf } from "../../resp/numbers.ts";
import { byValues, variadic } from "./chunked/chunked.ts";
import { fieldExpiryOf, fieldsAt, refusedOfHash, type TimeForm } from "./field-expiry.ts";

const timeForms: Readonly<Record<string, TimeForm>> = {
  EX: [1_000, true],
  PX: [1, true],
  EXAT: [1_000, false],
  PXAT: [1, false],
};
const conditions: Readonly<Record<string, number>> = { FNX: FieldFlag.ifNone, FXX: FieldFlag.ifAll };
const fieldsMax = 2 ** 31 - 1;

/** The options of HGETEX or HSETEX, in any order. */
class Options {
  fields: readonly Buffer[] | undefined;
  /** Encoded as in `engine/keyspace/expiry.ts`; 0 for PERSIST or KEEPTTL. */
  expiry: number | undefined;
  condition = 0;
  readonly #command: "hgetex" | "hsetex";
  readonly #args: readonly Buffer[];
  #at = 2;

  constructor(command: "hgetex" | "hsetex", args: readonly Buffer[]) {
    this.#command = command;
    this.#args = args;
  }

  /** Returns an error message if the options are invalid. */
  parse(nowMs: number): string | undefined {
    const isSet = this.#command === "hsetex";
    const timeless = isSet ? "KEEPTTL" : "PERSIST";
    while (this.#at < this.#args.length) {
      const argument = this.#args[this.#at++]!;
      const word = wordOf(argument);
      let error: string | undefined;
      if (word === "FIELDS") error = this.#parseFields(isSet ? 2 : 1);
      else if (word === timeless || word in timeForms)
        error = this.#parseExpiry(timeForms[word], timeless, nowMs);
      else if (isSet && word in conditions) error = this.#setCondition(conditions[word]!);
      else error = `ERR unknown argument: ${argument.toString("utf8", 0, 128)}`;
      if (error !== undefined) return error;
    }
    return this.fields === undefined ? "ERR missing FIELDS argument" : undefined;
  }

  #parseFields(step: number): string | undefined {
    if (this.fields !== undefined) return "ERR FIELDS keyword specified multiple times";
    if (this.#at === this.#args.length) return `ERR wrong number of arguments for '${this.#command}' command`;
    const count = numberOf(this.#args[this.#at++]!) ?? 0;
    if (count < 1 || count > fieldsMax) return "ERR invalid number of fields";
    this.fields = this.#args.slice(this.#at, this.#at + count * step);
    this.#at += count * step;
    return this.#at > this.#args.length ? "ERR wrong number of arguments" : undefined;
  }

  #parseExpiry(form: TimeForm | undefined, timeless: string, nowMs: number): string | undefined {
    if (this.expiry !== undefined)
      return `ERR Only one of EX, PX, EXAT, PXAT or ${timeless} arguments can be specified`;
    this.expiry = 0;
    if (form === undefined) return undefined;
    const given = this.#args[this.#at++];
    if (given === undefined) return "ERR missing expire time";
    const expiry = fieldExpiryOf(this.#command, given, form, nowMs);
    if (typeof expiry === "string") return expiry;
    this.expiry = expiry;
    return undefined;
  }

  #setCondition(condition: number): string | undefined {
    if (this.condition !== 0) return "ERR Only one of FXX or FNX arguments can be specified";
    this.condition = condition;
    return undefined;
  }
}

const getDelete: Planner = (args) => {
  const fields = fieldsAt(args, 2);
  if (typeof fields === "string") return refusedOfHash(args[1]!, fields);
  return planOfOne(operation(Code.hashGetDelete, [args[1]!], { fields }));
};

const getExpire: Planner = (args, nowMs) => {
  const options = new Options("hgetex", args);
  const error = options.parse(nowMs);
  if (error !== undefined) return refusedOfHash(args[1]!, error);
  const { fields = [], expiry } = options;
  if (expiry === undefined) return planOfOne(operation(Code.hashGetEach, [args[1]!], { fields }));
  const flags = expiry === 0 ? persists : 0;
  return planOfOne(operation(Code.hashGetExpire, [args[1]!], { expiry, flags, fields }));
};

const setExpire: Planner = (args, nowMs) => {
  const options = new Options("hsetex", args);
  const error = options.parse(nowMs);
  if (error !== undefined) return error;
  const { fields: pairs = [], expiry, condition } = options;
  const flags = condition | (expiry === 0 ? FieldFlag.keepExpiry : 0);
  return planOfOne(operation(Code.hashSetExpire, [args[1]!], { expiry: expiry ?? 0, flags, pairs }));
};

/** The condition is checked for all fields before the first is written. */
function* setInChunks(set: Operation): Steps<Result> {
  const { values, flags } = set;
  if ((flags & ~FieldFlag.keepExpiry) !== 0) {
    const names = values.filter((_, i) => i % 2 === 0);
    const found = yield* byValues(operation(Code.hasMembers, set.keys, { flags: Type.hash, names }));
    if (!meetsCondition(found, flags)) return 0;
  }
  yield* byValues({ ...set, flags: flags & FieldFlag.keepExpiry });
  return 1;
}

export const fieldAccessCommands = defineCommands("hash", {
  hgetdel: {
    summary: "Reads hash fields and removes them",
    since: "8.0.0",
    arity: -5,
    flags: "write fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW access delete")],
    ...variadic(getDelete),
  },
  hgetex: {
    summary: "Reads hash fields and changes their TTL",
    since: "8.0.0",
    arity: -5,
    flags: "write fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW access update")],
    ...variadic(getExpire),
  },
  hsetex: {
    summary: "Writes hash fields together with their TTL",
    since: "8.0.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    ...variadic(setExpire, setInChunks),
  },
});

/** The commands that have a decoder, found by the bytes of their names. */

import { invariant } from "../../base/invariant.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { Code } from "../../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../engine/results/result.ts";
import { smallIntegerAt } from "../../storage/integer.ts";
import { dataCommands } from "../commands/data/data-commands.ts";
import type { FastDecoder, OperationDecoder } from "../execution/command-definition.ts";
import { PlainReply, type Reply, type Target, writeResult, writeWhole } from "../execution/write-result.ts";
import type { RequestParser } from "../resp/parser.ts";

const ex = Buffer.from("ex");
const px = Buffer.from("px");

/** A decoder with every field set, so that all share one hidden class. */
export class FastCommand {
  readonly name: Buffer;
  readonly reply: Reply;
  readonly code: Code;
  readonly values: number;
  readonly sign: number;
  readonly hasAmount: boolean;
  readonly takesTtl: boolean;
  readonly repeats: boolean;
  /** Arguments per key, including the key. */
  readonly step: number;

  constructor(name: string, { code, values, sign, hasAmount, takesTtl, repeats }: FastDecoder) {
    this.name = Buffer.from(name);
    this.reply = new PlainReply(name);
    this.code = code;
    this.values = values ?? 0;
    this.sign = sign ?? 0;
    this.hasAmount = hasAmount === true;
    this.takesTtl = takesTtl === true;
    this.repeats = repeats === true;
    this.step = 1 + this.values + Number(this.hasAmount);
  }

  /** The numeric argument of the request's operation; NaN unless the request has the decoded form. */
  numberOf(parser: RequestParser): number {
    const { argc, buffer } = parser;
    if (this.takesTtl && argc === 5) {
      const isSeconds = isWord(ex, buffer, parser.from(3), parser.to(3));
      if (!isSeconds && !isWord(px, buffer, parser.from(3), parser.to(3))) return Number.NaN;
      return this.#amount(parser, 4, fromNow(isSeconds ? 1_000 : 1));
    }
    if (this.repeats ? (argc - 1) % this.step !== 0 : argc !== 1 + this.step) return Number.NaN;
    return this.hasAmount ? this.#amount(parser, 2, this.sign) : this.sign;
  }

  #amount(parser: RequestParser, at: number, factor: number): number {
    const amount = smallIntegerAt(parser.buffer, parser.from(at), parser.to(at));
    // Adding 0 turns -0 into 0.
    const number = factor * amount + 0;
    return this.code !== Code.set || (amount > 0 && Number.isSafeInteger(number)) ? number : Number.NaN;
  }
}

export class OperationCommand implements Reply {
  readonly name: Buffer;
  readonly command: string;
  readonly operation: OperationDecoder["operation"];
  readonly #reply: OperationDecoder["reply"];

  constructor(name: string, { operation, reply }: OperationDecoder) {
    this.name = Buffer.from(name);
    this.command = name;
    this.operation = operation;
    this.#reply = reply;
  }

  write(to: Target, result: Result): void {
    const reply = this.#reply;
    if (reply === undefined || isFailure(result)) writeResult(to.out, result);
    else writeWhole(to, (out) => reply(out, result));
  }
}

/** By the last five bits of the first letter, which are the same in both cases. */
const commands = Array.from({ length: 32 }, (): (FastCommand | OperationCommand)[] => []);
for (const [name, { decoder }] of Object.entries(dataCommands)) {
  if (decoder === undefined) continue;
  invariant(/^[a-z]+$/.test(name), "the name of a command with a decoder must consist of letters");
  commands[name.charCodeAt(0) & 31]!.push(
    "code" in decoder ? new FastCommand(name, decoder) : new OperationCommand(name, decoder),
  );
}

export function fastCommandOf(
  bytes: Uint8Array,
  from: number,
  to: number,
): FastCommand | OperationCommand | undefined {
  const candidates = commands[bytes[from]! & 31]!;
  for (let i = 0; i < candidates.length; i++)
    if (isWord(candidates[i]!.name, bytes, from, to)) return candidates[i];
  return undefined;
}

/** Ignores case. `word` has only lower-case letters. */
function isWord(word: Buffer, bytes: Uint8Array, from: number, to: number): boolean {
  if (to - from !== word.length) return false;
  for (let i = from; i < to; i++) if ((bytes[i]! | 0x20) !== word[i - from]) return false;
  return true;
}

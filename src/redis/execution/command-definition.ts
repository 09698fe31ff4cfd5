/** One definition per command: metadata, planner or handler, and an optional fast decoder. Every other table is derived from it. */

import type { Code, Operation } from "../../engine/keyspace/operation.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import type { Key } from "../../storage/span.ts";
import type { CommandMetadata } from "../registry/command-metadata.ts";
import type { RawRequest } from "../resp/parser.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { Handler } from "./call.ts";
import { type Isolation, isolated } from "./isolation.ts";
import { executePlan, type Planner } from "./reply-plan.ts";

/**
 * Maps the simplest form of a frequent command straight from the input buffer to a batch, without allocating. It must give the
 * operation that the planner gives, and the operation's result must be the reply. Other forms go to the planner.
 */
export interface FastDecoder {
  readonly code: Code;
  /** How many values follow the key. */
  readonly values?: 1 | 2;
  /** The operation's number: this, times the integer after the key if `hasAmount`. */
  readonly sign?: number;
  readonly hasAmount?: true;
  /** `EX seconds` or `PX milliseconds` may follow the value. */
  readonly takesTtl?: true;
  /** The key and its value may repeat, as in MGET and MSET. */
  readonly repeats?: true;
}

/**
 * A fast decoder for a command whose operation or reply has another shape. It allocates the operation, but no
 * arguments or plan.
 */
export interface OperationDecoder<R extends Result = Result> {
  /** Undefined for other forms. The operation must be quick, or take time in proportion to its reply. */
  readonly operation: (key: Key, request: RawRequest) => Operation<R | Failure> | undefined;
  /** Writes a successful result. By default, the result itself is the reply. */
  reply?(out: ReplyWriter, result: R): void;
}

export interface CommandDefinition extends CommandMetadata {
  /** Turns a request into operations, so that it can join a batch or a transaction. */
  readonly plan?: Planner;
  /** Executes a request for which `plan` returns undefined, because it spans partitions or is large. It runs under slot locks. */
  readonly across?: Handler;
  /** The isolation of `across`. Default: `strict`. */
  readonly isolation?: Isolation;
  /** Executes a request on its own. Default: its plan. A container of subcommands has neither. */
  readonly handle?: Handler | undefined;
  readonly decoder?: FastDecoder | OperationDecoder;
}

/** By full name in lower case: `get`, `client|id`. */
export type CommandDefinitions = Readonly<Record<string, CommandDefinition>>;

/** Fills in the defaults of `group` and `handle`. */
export function defineCommands(
  group: string,
  commands: Readonly<Record<string, Omit<CommandDefinition, "group"> & { readonly group?: string }>>,
): CommandDefinitions {
  return Object.fromEntries(
    Object.entries(commands).map(([name, command]) => {
      const { plan, isolation } = command;
      const across = command.across && isolated(command.across, isolation);
      const handle: Handler | undefined = plan && ((call) => executePlan(call, plan, across));
      return [name, { group, handle, ...command }];
    }),
  );
}

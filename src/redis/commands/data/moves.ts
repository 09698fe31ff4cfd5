/**
 * RENAME and COPY. Within one partition, each is a single operation. Across partitions, the entry is read and
 * written to the destination, and RENAME then deletes the source if it is unchanged.
 */

import { Feature, supports } from "../../../config/features.ts";
import { fromNow } from "../../../engine/keyspace/expiry.ts";
import {
  Code,
  type CodeOf,
  type Operation,
  ofKey,
  operation,
  type PlainCode,
} from "../../../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../../engine/keyspace/result.ts";
import { foundOf, putOf, storedOf } from "../../../engine/operations/types/entries.ts";
import { Flag, isLarge, typeOf } from "../../../storage/extension.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { executeAtomicBatch } from "../../execution/multi-key.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { ask, labelled, runSteps, type Steps } from "../../execution/steps.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { parseDatabase } from "../../registry/stored-keys.ts";
import { syntaxError, wordOf } from "../../resp/numbers.ts";
import { type Collection, countMembers, type Destination, eachPage } from "./chunked/pages.ts";
import { replacementOf } from "./chunked/replacement.ts";
import { stringTransfer } from "./legacy-commands.ts";
import { LargeCopy } from "./legacy-copy.ts";

/** Undefined if the keys are in several partitions. */
function planInOnePartition(
  code: CodeOf<"copy" | "rename">,
  [, from, to]: readonly Buffer[],
  flag: boolean,
  ring: Parameters<Planner>[2],
): Plan | undefined {
  if (ring.partitionFor(from!) !== ring.partitionFor(to!)) return undefined;
  return planOfOne(operation(code, [from!, to!], { flags: flag ? 1 : 0 }));
}

/** Returns COPY's options or an error message. */
function copyOptions(args: readonly Buffer[]): { replaces: boolean } | string {
  let replaces = false;
  for (let i = 3; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "REPLACE") replaces = true;
    else if (word === "DB" && args[i + 1] !== undefined) {
      // `storedArgs` has applied it to the destination.
      const database = parseDatabase(args[++i]!);
      if (typeof database === "string") return database;
    } else return syntaxError;
  }
  if (args[1]!.equals(args[2]!)) return "ERR source and destination objects are the same";
  return { replaces };
}

/** How to read an entry and write it to another key with all of its metadata. */
interface Transfer {
  readonly read: readonly PlainCode[];
  /** Undefined if the source doesn't exist. */
  write(results: readonly Result[], to: Buffer, onlyIfNew: boolean): Operation | undefined;
  wasWritten(result: Result): boolean;
}

const anyTypeTransfer: Transfer = {
  read: [Code.find],
  write([result], to, onlyIfNew) {
    const found = foundOf(result!);
    if (found === undefined || found.isStale || (found.flags & Flag.nothing) !== 0) return undefined;
    const { lifeMs, value, tags } = found;
    return putOf(to, Buffer.from(value), {
      ...found,
      tags: tags.map((tag) => Buffer.from(tag)),
      expiry: lifeMs === 0 ? 0 : fromNow(lifeMs),
      ...(onlyIfNew && { if: "absent" }),
    });
  },
  wasWritten: (result) => storedOf(result).stored,
};

/** Under locks. Returns whether the destination was written. */
function* copyPages(call: Call, source: Collection, to: Destination, onlyIfNew: boolean): Steps<boolean> {
  if (onlyIfNew && (yield* ask(ofKey(Code.exists, to.key))) === 1) return false;
  const replacement = replacementOf(call, to);
  yield* eachPage(call, source, yield* ask<number>(countMembers(source)), replacement.add);
  yield* replacement.finish();
  return true;
}

function moveAcrossPartitions(keepsSource: boolean, onlyIfNew: (call: Call) => boolean): Handler {
  return (call) => {
    const [, from, to] = call.args as [Buffer, Buffer, Buffer];
    const isNew = onlyIfNew(call);
    const transfer: Transfer = supports(call.context.ring?.featureLevel ?? 0, Feature.collections)
      ? anyTypeTransfer
      : stringTransfer;
    const end = (): void => (keepsSource || isNew ? call.integer(1) : call.ok());
    const notification = keepsSource ? "copy_to" : "rename_to";
    const read = [Code.version, ...transfer.read].map((code) => ofKey(code, from));
    executeAtomicBatch(call, read, (error, [version, ...results]) => {
      if (error !== undefined) {
        call.fail(error);
        return;
      }
      const versions = version as readonly number[];
      const removeSource = (): void => {
        const remove = [
          operation(Code.guard, [from], { versions }),
          ...labelled(call, ofKey(Code.delete, from), ["", "rename_from"]),
        ];
        executeAtomicBatch(call, remove, (lost) => (lost === undefined ? end() : call.fail(lost)));
      };
      const ended = (wasWritten: boolean): void => {
        if (!wasWritten) call.integer(0);
        else if (keepsSource) end();
        else removeSource();
      };
      const found = transfer === anyTypeTransfer ? foundOf(results[0]!) : undefined;
      if (found !== undefined && isLarge(found.flags)) {
        const source = { key: from, type: typeOf(found.flags), versions, lifeMs: found.lifeMs };
        if (call.attempt !== undefined) {
          const destination = {
            key: to,
            type: source.type,
            notification,
            expiry: found.lifeMs && fromNow(found.lifeMs),
          };
          runSteps(call, copyPages(call, source, destination, isNew), ended);
          return;
        }
        new LargeCopy(call, source, to, isNew, (outcome) => {
          if (typeof outcome === "boolean") ended(outcome);
          else if (typeof outcome === "string") call.error(outcome);
          else call.fail(outcome);
        }).begin();
        return;
      }
      const write = transfer.write(results, to, isNew);
      if (write === undefined) {
        if (keepsSource) call.integer(0);
        else call.error("ERR no such key");
        return;
      }
      executeAtomicBatch(call, labelled(call, write, [notification, "del"]), (failure, [written]) => {
        if (failure !== undefined) call.fail(failure);
        else if (isFailure(written!)) call.error(written.failure);
        else ended(transfer.wasWritten(written!));
      });
    });
  };
}

const copyAcrossPartitions = moveAcrossPartitions(true, (call) => {
  const options = copyOptions(call.args);
  return typeof options === "string" || !options.replaces;
});

const planCopy: Planner = (args, _nowMs, ring) => {
  const options = copyOptions(args);
  if (typeof options === "string") return options;
  const plan = planInOnePartition(Code.copy, args, options.replaces, ring);
  return plan && { ...plan, mayEscalate: true };
};

export const moveCommands = defineCommands("generic", {
  rename: {
    summary: "Renames a key, replacing any key with the new name",
    since: "1.0.0",
    arity: 3,
    flags: "write",
    categories: "keyspace write slow",
    keys: [keyAt(1, "RW access delete"), keyAt(2, "OW update")],
    runsAlone: true,
    plan: (args, _nowMs, ring) => planInOnePartition(Code.rename, args, false, ring),
    across: moveAcrossPartitions(false, () => false),
  },
  renamenx: {
    summary: "Renames a key unless the new name exists",
    since: "1.0.0",
    arity: 3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW access delete"), keyAt(2, "OW insert")],
    runsAlone: true,
    plan: (args, _nowMs, ring) => planInOnePartition(Code.rename, args, true, ring),
    across: moveAcrossPartitions(false, () => true),
  },
  copy: {
    summary: "Copies a value and its TTL to another key",
    since: "6.2.0",
    arity: -3,
    flags: "write denyoom",
    categories: "keyspace write slow",
    keys: [keyAt(1, "RO access"), keyAt(2, "OW update")],
    runsAlone: true,
    plan: planCopy,
    across: copyAcrossPartitions,
  },
});

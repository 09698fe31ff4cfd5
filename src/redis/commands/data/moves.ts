/**
 * RENAME and COPY. Within one partition, each is a single operation. Across partitions, the entry is read and
 * written to the destination under slot locks, and RENAME then deletes the source.
 */

import { fromNow } from "../../../engine/keyspace/expiry.ts";
import {
  atomicBatchOf,
  Code,
  type CodeOf,
  type Operation,
  ofKey,
  operation,
} from "../../../engine/keyspace/operation.ts";
import { foundOf, putOf, storedOf } from "../../../engine/operations/types/entries.ts";
import { type Events, labelOf } from "../../../engine/operations/types/label.ts";
import type { Failure, Result } from "../../../engine/results/result.ts";
import { Flag, isLarge, typeOf } from "../../../storage/extension.ts";
import type { Handler } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { ask, checked, run, type Steps, stepwise } from "../../execution/steps.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { parseDatabase } from "../../registry/stored-keys.ts";
import { syntaxError, wordOf } from "../../resp/numbers.ts";
import { escalating } from "./chunked/chunked.ts";
import { type Collection, countMembers, type Destination, eachPage } from "./chunked/pages.ts";
import { replacementOf } from "./chunked/replacement.ts";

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

/** Returns whether the destination was written. */
function* copyPages(source: Collection, to: Destination, onlyIfNew: boolean): Steps<boolean> {
  if (onlyIfNew && (yield* ask(ofKey(Code.exists, to.key))) === 1) return false;
  const replacement = replacementOf(to);
  yield* eachPage(source, yield* ask(countMembers(source)), replacement.add);
  yield* replacement.finish();
  return true;
}

/** Executes the write with other keyspace notifications. */
function* labelled<R extends Result>(write: Operation<R | Failure>, events: Events): Steps<R> {
  const [result] = yield* run(atomicBatchOf([write, labelOf(write, events)]));
  return yield* checked(result);
}

/** Copies the entry with all of its metadata. Returns whether the destination was written, or undefined without a source. */
function* copyEntry(
  from: Buffer,
  to: Buffer,
  notification: string,
  onlyIfNew: boolean,
): Steps<boolean | undefined> {
  const found = foundOf(yield* ask(ofKey(Code.find, from)));
  if (found === undefined || found.isStale || (found.flags & Flag.nothing) !== 0) return undefined;
  const expiry = found.lifeMs && fromNow(found.lifeMs);
  if (isLarge(found.flags)) {
    const type = typeOf(found.flags);
    return yield* copyPages({ key: from, type }, { key: to, type, notification, expiry }, onlyIfNew);
  }
  const write = putOf(to, found.value, { ...found, expiry, ...(onlyIfNew && { if: "absent" }) });
  return storedOf(yield* labelled(write, [notification, "del"])).stored;
}

function renameAcrossPartitions(onlyIfNew: boolean): Handler {
  return stepwise(function* (call) {
    const [, from, to] = call.args as [Buffer, Buffer, Buffer];
    const wasWritten = yield* copyEntry(from, to, "rename_to", onlyIfNew);
    if (wasWritten) yield* labelled(ofKey(Code.delete, from), ["", "rename_from"]);
    if (wasWritten === undefined) call.out.error("ERR no such key");
    else if (onlyIfNew) call.out.integer(Number(wasWritten));
    else call.out.ok();
  });
}

const copyAcrossPartitions = stepwise(function* (call) {
  const [, from, to] = call.args as [Buffer, Buffer, Buffer];
  const { replaces } = copyOptions(call.args) as { replaces: boolean };
  const wasWritten = yield* copyEntry(from, to, "copy_to", !replaces);
  call.out.integer(wasWritten ? 1 : 0);
});

const planCopy: Planner = (args, _nowMs, ring) => {
  const options = copyOptions(args);
  if (typeof options === "string") return options;
  const plan = planInOnePartition(Code.copy, args, options.replaces, ring);
  return plan && escalating(plan);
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
    across: renameAcrossPartitions(false),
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
    across: renameAcrossPartitions(true),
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

/** COMMAND and its subcommands, which let clients discover the supported commands. */

import { globOf, patternSizeBytesMax } from "../../../input/glob.ts";
import { textOf } from "../../execution/arguments.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { commandOf } from "../../execution/dispatch.ts";
import { writeEach } from "../../execution/write-each.ts";
import type { KeySpec } from "../../registry/command-metadata.ts";
import type { CommandSpec } from "../../registry/command-table.ts";
import { positionsOf } from "../../registry/key-positions.ts";
import type { ReplyWriter } from "../../resp/writer.ts";

/** The most command names in one COMMAND INFO or COMMAND DOCS. */
const namesMax = 1_000;

/**
 * Each name can add several kilobytes to the reply. Replies with an error if the request has more names than
 * the limit, which exceeds the number of commands.
 */
function hasManyNames(call: Call): boolean {
  const isTooMany = call.args.length - 2 > namesMax;
  if (isTooMany) call.error(`ERR more than ${namesMax} names`);
  return isTooMany;
}

function named(call: Call): readonly (CommandSpec | undefined)[] {
  if (call.args.length === 2) return call.context.commands.commands;
  return call.args.slice(2).map((name) => call.context.commands.named(textOf(name).toLowerCase()));
}

function listed(call: Call, specs: readonly (CommandSpec | undefined)[]): void {
  call.out.array(specs.length);
  for (const spec of specs) {
    // Redis replies with a null array here.
    if (spec === undefined) call.out.nullArray();
    else writeInfo(call.out, spec);
  }
  call.end();
}

function writeInfo(out: ReplyWriter, spec: CommandSpec): void {
  out.array(10);
  out.text(spec.name);
  out.integer(spec.arity);
  out.set(spec.flags.size);
  for (const flag of spec.flags) out.simple(flag);
  out.integer(spec.firstKey);
  out.integer(spec.lastKey);
  out.integer(spec.keyStep);
  out.set(spec.categories.length);
  for (const category of spec.categories) out.simple(`@${category}`);
  out.set(spec.tips.length);
  for (const tip of spec.tips) out.text(tip);
  out.set(spec.keySpecs.length);
  for (const keySpec of spec.keySpecs) writeKeySpec(out, keySpec);
  if (spec.subcommands.length === 0) out.set(0);
  else {
    out.array(spec.subcommands.length);
    for (const subcommand of spec.subcommands) writeInfo(out, subcommand);
  }
}

function writeKeySpec(out: ReplyWriter, { flags, index, kind, numbers }: KeySpec): void {
  out.map(3);
  out.text("flags");
  out.set(flags.length);
  for (const flag of flags) out.simple(flag);
  out.text("begin_search");
  out.map(2);
  out.text("type");
  out.text("index");
  out.text("spec");
  out.map(1);
  out.text("index");
  out.integer(index);
  out.text("find_keys");
  out.map(2);
  out.text("type");
  out.text(kind);
  out.text("spec");
  out.map(3);
  const names = kind === "range" ? ["lastkey", "keystep", "limit"] : ["keynumidx", "firstkey", "keystep"];
  for (const [i, name] of names.entries()) {
    out.text(name);
    out.integer(numbers[i]!);
  }
}

function writeDocs(out: ReplyWriter, spec: CommandSpec): void {
  const { subcommands } = spec;
  out.text(spec.name);
  out.map(subcommands.length > 0 ? 4 : 3);
  for (const name of ["summary", "since", "group"] as const) {
    out.text(name);
    out.text(spec[name]);
  }
  if (subcommands.length === 0) return;
  out.text("subcommands");
  out.map(subcommands.length);
  for (const subcommand of subcommands) writeDocs(out, subcommand);
}

/** COMMAND LIST [FILTERBY ACLCAT category | PATTERN pattern | MODULE name]. */
function namesFor({ args, context }: Call): string[] | undefined {
  const all = context.commands.commands.flatMap((spec) => [spec, ...spec.subcommands]);
  if (args.length === 2) return all.map((spec) => spec.name);
  if (args.length !== 5 || textOf(args[2]!).toLowerCase() !== "filterby") return undefined;
  if (args[4]!.length > patternSizeBytesMax) return undefined;
  const value = textOf(args[4]!).toLowerCase();
  switch (textOf(args[3]!).toLowerCase()) {
    case "aclcat":
      return all.filter((spec) => spec.categories.includes(value)).map((spec) => spec.name);
    case "pattern": {
      const matches = globOf(Buffer.from(value));
      return all.filter((spec) => matches(Buffer.from(spec.name))).map((spec) => spec.name);
    }
    case "module":
      return [];
    default:
      return undefined;
  }
}

function keys(call: Call, withFlags: boolean): void {
  const args = call.args.slice(2);
  const spec = commandOf(call.context.commands, args);
  if (typeof spec === "string") {
    const unknown = spec.startsWith("ERR unknown");
    call.error(`ERR Invalid ${unknown ? "command specified" : "number of arguments specified for command"}`);
    return;
  }
  const specs = spec.keySpecs.filter(({ flags }) => !flags.includes("not_key"));
  if (specs.length === 0) {
    call.error("ERR The command has no key arguments");
    return;
  }
  const found: { readonly key: Buffer; readonly flags: readonly string[] }[] = [];
  for (const keySpec of specs) {
    const flags = flagsByOptions(spec.name, args) ?? keySpec.flags;
    const positions = positionsOf(keySpec, args) ?? [];
    if (positions.length === 0 && !spec.flags.has("no_mandatory_keys")) {
      call.error("ERR Invalid arguments specified for command");
      return;
    }
    for (const i of positions) found.push({ key: args[i]!, flags });
  }
  call.out.array(found.length);
  writeEach(call, found, ({ key, flags }) => {
    const { out } = call;
    if (withFlags) out.array(2);
    out.bulk(key);
    if (!withFlags) return;
    out.set(flags.length);
    for (const flag of flags) out.simple(flag);
  });
}

/** Key flags for the commands whose key access depends on their options. */
function flagsByOptions(name: string, args: readonly Buffer[]): readonly string[] | undefined {
  const has = (from: number, word: RegExp): boolean =>
    args.slice(from).some((option) => word.test(textOf(option)));
  if (name === "set") return has(3, /^get$/i) ? ["RW", "access", "update"] : ["OW", "update"];
  if (name === "bitfield") return has(2, /^(set|incrby)$/i) ? ["RW", "access", "update"] : ["RO", "access"];
  return undefined;
}

export const commandCommands = defineCommands("server", {
  command: {
    summary: "Reports arity, flags and key positions of every command",
    since: "2.8.13",
    arity: -1,
    flags: "loading stale",
    categories: "slow connection",
    tips: "nondeterministic_output_order",
    handle: (call) => listed(call, call.context.commands.commands),
  },
  "command|count": {
    summary: "Counts the supported commands",
    since: "2.8.13",
    arity: 2,
    flags: "loading stale",
    categories: "slow connection",
    handle: (call) => call.integer(call.context.commands.commands.length),
  },
  "command|info": {
    summary: "Reports arity, flags and key positions of the named commands",
    syntax: "[<command-name> ...]",
    since: "2.8.13",
    arity: -2,
    flags: "loading stale",
    categories: "slow connection",
    tips: "nondeterministic_output_order",
    handle(call) {
      if (!hasManyNames(call)) listed(call, named(call));
    },
  },
  "command|docs": {
    summary: "Reports the summary, group and first version of commands",
    syntax: "[<command-name> ...]",
    since: "7.0.0",
    arity: -2,
    flags: "loading stale",
    categories: "slow connection",
    tips: "nondeterministic_output_order",
    handle(call) {
      if (hasManyNames(call)) return;
      const found = named(call).filter((spec) => spec !== undefined);
      call.out.map(found.length);
      for (const spec of found) writeDocs(call.out, spec);
      call.end();
    },
  },
  "command|list": {
    summary: "Lists the supported commands, optionally filtered",
    syntax: "[FILTERBY (ACLCAT <cat>|PATTERN <pattern>|MODULE <module>)]",
    since: "7.0.0",
    arity: -2,
    flags: "loading stale",
    categories: "slow connection",
    tips: "nondeterministic_output_order",
    handle(call) {
      const names = namesFor(call);
      if (names === undefined) {
        call.error("ERR syntax error");
        return;
      }
      call.out.array(names.length);
      for (const name of names) call.out.text(name);
      call.end();
    },
  },
  "command|getkeys": {
    summary: "Reports which arguments of a request are keys",
    syntax: "<full-command>",
    since: "2.8.13",
    arity: -4,
    flags: "loading stale",
    categories: "slow connection",
    handle: (call) => keys(call, false),
  },
  "command|getkeysandflags": {
    summary: "Reports which arguments of a request are keys, and how each is used",
    syntax: "<full-command>",
    since: "7.0.0",
    arity: -4,
    flags: "loading stale",
    categories: "slow connection",
    handle: (call) => keys(call, true),
  },
});

/** Looks commands up by name, and derives from their metadata what dispatching and `COMMAND` need. */
import type { Role } from "../../users/role.ts";
import type { CommandMetadata, KeySpec } from "./command-metadata.ts";

/**
 * How a request stands to the others of its connection that have no answer yet. `free`: it touches no data. `keys`: it
 * waits for those that have one of its keys and may not have been carried out. `alone`: it waits for all, all wait for it.
 */
export type Order = "free" | "keys" | "alone";

export interface CommandSpec {
  /** In lower case, with the container: `client|id`. */
  readonly name: string;
  /** How many arguments, the name's included; negative: at least as many. */
  readonly arity: number;
  readonly flags: ReadonlySet<string>;
  /** Positions of the keys; `firstKey` 0: none, or they move. A negative `lastKey` counts from the end. */
  readonly firstKey: number;
  readonly lastKey: number;
  readonly keyStep: number;
  readonly categories: readonly string[];
  readonly tips: readonly string[];
  readonly keySpecs: readonly KeySpec[];
  readonly group: string;
  readonly since: string;
  readonly summary: string;
  readonly syntax: string;
  /** Else it is only a container of subcommands. */
  readonly isServed: boolean;
  readonly subcommands: readonly CommandSpec[];
  /** Where its channels are, if they belong to slots as keys do. */
  readonly channelSpec: KeySpec | undefined;
  /** Some of its arguments may be keys. */
  readonly hasKeys: boolean;
  /** It reads or writes all keys, as SCAN and FLUSHDB do. */
  readonly coversKeyspace: boolean;
  readonly order: Order;
  /** Where its key is, if it has exactly one; else 0. */
  readonly onlyKey: number;
  /** Runs at once between MULTI and EXEC too. */
  readonly runsInMulti: boolean;
  /** What its user must be. */
  readonly role: Role;
  /** It is about entries, or tells of some, that it doesn't name: for users who may use all keys. */
  readonly needsAllKeys: boolean;
  /** Which of its arguments are channels that its user must be allowed. */
  readonly hears: "none" | "first" | "all" | "patterns";
  /** Allowed before AUTH. */
  readonly needsNoAuth: boolean;
  /** Allowed while a connection of RESP2 is subscribed. */
  readonly runsSubscribed: boolean;
}

/** Only the presence of a handler matters here. */
type Declared = CommandMetadata & { readonly handle?: unknown };

export class CommandTable {
  /** Without subcommands, sorted by name. */
  readonly commands: readonly CommandSpec[];
  /** By the hash of the name; names of the same hash follow each other. */
  readonly #byHash = new Map<number, CommandSpec[]>();
  readonly #byName = new Map<string, CommandSpec>();

  /** `definitions`: by full name. Throws for a subcommand without its container. */
  constructor(definitions: Readonly<Record<string, Declared>>) {
    this.commands = specsOf(definitions);
    for (const spec of this.commands.flatMap((command) => [command, ...command.subcommands])) {
      this.#byName.set(spec.name, spec);
      const hash = hashOf(Buffer.from(spec.name));
      this.#byHash.set(hash, [...(this.#byHash.get(hash) ?? []), spec]);
    }
  }

  /** The command of that name, whatever its case; not its subcommand. */
  find(name: Uint8Array): CommandSpec | undefined {
    const candidates = this.#byHash.get(hashOf(name));
    return candidates?.find((spec) => sameName(spec.name, name));
  }

  /** By full name in lower case. */
  named(name: string): CommandSpec | undefined {
    return this.#byName.get(name);
  }
}

/** FNV-1a over the name in lower case. */
function hashOf(name: Uint8Array): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ lower(name[i]!), 0x01000193);
  return hash;
}

function lower(byte: number): number {
  return byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte;
}

function sameName(name: string, bytes: Uint8Array): boolean {
  if (name.length !== bytes.length) return false;
  for (let i = 0; i < bytes.length; i++) if (name.charCodeAt(i) !== lower(bytes[i]!)) return false;
  // The full name of a subcommand isn't a command's.
  return !name.includes("|");
}

interface MutableSpec extends CommandSpec {
  readonly subcommands: CommandSpec[];
}

function specsOf(definitions: Readonly<Record<string, Declared>>): CommandSpec[] {
  const commands = new Map<string, MutableSpec>();
  // Sorted, a container precedes its subcommands.
  for (const name of Object.keys(definitions).sort()) {
    const spec = specOf(name, definitions[name]!);
    const container = commands.get(name.split("|")[0]!);
    if (!name.includes("|")) commands.set(name, spec);
    else if (container === undefined) throw new Error(`the subcommand ${name} has no container`);
    else container.subcommands.push(spec);
  }
  return [...commands.values()];
}

function specOf(name: string, declared: Declared): MutableSpec {
  const { arity, group, since, summary, syntax = "", keys = [], channels = "none" } = declared;
  const flags = new Set(listed(declared.flags));
  const hasKeys = keys.some((spec) => !spec.flags.includes("not_key"));
  // The legacy triple covers the keys at fixed positions.
  const ranges = keys.filter(({ kind }) => kind === "range");
  const last = ranges.at(-1);
  return {
    name,
    arity,
    flags,
    firstKey: ranges[0]?.index ?? 0,
    lastKey: last === undefined ? 0 : last.numbers[0] || last.index,
    keyStep: last?.numbers[1] ?? 0,
    keySpecs: keys,
    categories: listed(declared.categories),
    tips: listed(declared.tips),
    group,
    since,
    summary,
    syntax,
    isServed: declared.handle !== undefined,
    subcommands: [],
    hasKeys,
    coversKeyspace: !hasKeys && (flags.has("write") || flags.has("readonly")),
    channelSpec: keys.find((spec) => spec.flags.includes("not_key")),
    order: declared.runsAlone ? "alone" : hasKeys ? "keys" : "free",
    onlyKey: onlyKeyOf(keys),
    role: roleFor(declared),
    needsAllKeys: declared.needsAllKeys === true,
    hears: channels,
    runsInMulti: declared.runsInMulti === true,
    needsNoAuth: flags.has("no_auth"),
    runsSubscribed: declared.runsSubscribed === true,
  };
}

/** A script may write whatever its command is called, and so may the subscribers of a channel. */
function roleFor({ flags, categories, keys, channels }: CommandMetadata): Role {
  const isIn = (category: string): boolean => listed(categories).includes(category);
  if (isIn("admin") || (isIn("keyspace") && keys === undefined && isIn("dangerous"))) return "admin";
  return listed(flags).includes("write") || isIn("scripting") || channels === "first" ? "write" : "read";
}

function onlyKeyOf(specs: readonly KeySpec[]): number {
  const [spec] = specs;
  const isOne = specs.length === 1 && spec!.kind === "range" && spec!.numbers[0] === 0;
  return isOne && !spec!.flags.includes("not_key") ? spec!.index : 0;
}

function listed(words: string | undefined): string[] {
  return words?.split(" ") ?? [];
}

/** Looks commands up by name, and derives from their metadata what dispatching and `COMMAND` need. */
import type { Role } from "../../users/role.ts";
import type { CommandMetadata, KeySpec } from "./command-metadata.ts";

/**
 * How a request is ordered relative to the unanswered requests of its connection.
 * - `free`: it touches no data and doesn't wait.
 * - `keys`: it takes effect after the earlier ones. For a cluster client, only after those on its slot.
 * - `after`: it waits for all earlier requests. Later ones wait for it only if they may publish a message.
 * - `alone`: it waits for all earlier requests, and all later ones wait for it.
 */
export type Order = "free" | "keys" | "after" | "alone";

export interface CommandSpec {
  /** In lower case, with the container: `client|id`. */
  readonly name: string;
  /** The number of arguments, including the name; negative: at least that many. */
  readonly arity: number;
  readonly flags: ReadonlySet<string>;
  /**
   * Positions of the keys. `firstKey` is 0 if there are none or their positions vary. A negative `lastKey`
   * counts from the end.
   */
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
  /** False for a command that is only a container of subcommands. */
  readonly isServed: boolean;
  readonly subcommands: readonly CommandSpec[];
  /** The positions of the command's sharded channels, which belong to slots as keys do. */
  readonly channelSpec: KeySpec | undefined;
  /** Whether some of the arguments may be keys. */
  readonly hasKeys: boolean;
  /** Whether the command reads or writes all keys, as SCAN and FLUSHDB do. */
  readonly coversKeyspace: boolean;
  readonly order: Order;
  /** The position of the key if the command has exactly one, otherwise 0. */
  readonly onlyKey: number;
  /** Executes immediately between MULTI and EXEC instead of being queued. */
  readonly runsInMulti: boolean;
  /** The role that the user needs. */
  readonly role: Role;
  /** The command affects or reveals keys that it doesn't name, so the user must have access to all keys. */
  readonly needsAllKeys: boolean;
  /** Which arguments are channels for which the user needs permission. */
  readonly channelArguments: "none" | "first" | "all" | "patterns";
  /** Allowed before AUTH. */
  readonly needsNoAuth: boolean;
  /** Allowed while a RESP2 connection is subscribed. */
  readonly runsSubscribed: boolean;
  /** Consecutive requests can be merged by joining their arguments. */
  readonly repliesPerArgument: boolean;
}

/** Only the presence of a handler matters here. */
type Declared = CommandMetadata & { readonly handle?: unknown };

export class CommandTable {
  /** Without subcommands, sorted by name. */
  readonly commands: readonly CommandSpec[];
  /** Keyed by the hash of the name. Colliding names share a list. */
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

  /** Finds a top-level command by name, ignoring case. */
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
  // A subcommand's full name is not a valid command name.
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
    order: orderOf(declared, hasKeys),
    onlyKey: onlyKeyOf(keys),
    role: roleFor(declared),
    needsAllKeys: declared.needsAllKeys === true,
    channelArguments: channels,
    runsInMulti: declared.runsInMulti === true,
    needsNoAuth: flags.has("no_auth"),
    runsSubscribed: declared.runsSubscribed === true,
    repliesPerArgument: declared.repliesPerArgument === true,
  };
}

/**
 * Scripting and publishing need the write role: a script may write whichever command runs it, and a message
 * may cause its subscribers to write.
 */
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

function orderOf({ runsAlone, runsAfterEarlier }: CommandMetadata, hasKeys: boolean): Order {
  if (runsAlone) return "alone";
  if (runsAfterEarlier) return "after";
  return hasKeys ? "keys" : "free";
}

/**
 * Finds out from a script's text whether it uses only its declared keys. Such a script can be pipelined, whereas any other
 * has to run alone on its connection. The check is conservative, and its result is enforced at run time.
 */
import type { CommandDefinitions } from "../execution/command-definition.ts";

export interface Analysis {
  readonly usesDeclaredKeys: boolean;
  /** The script also has no loop, and no command whose need for locks depends on the stored data. */
  readonly isShort: boolean;
  readonly mayAdd: boolean;
}

const unknown: Analysis = { usesDeclaredKeys: false, isShort: false, mayAdd: true };
const sourceBytesMax = 8 * 1024;
const token =
  /(?:--)?\[(=*)\[.*?\]\1\]|--[^\r\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\w+|\.{2,3}|[=~<>]=|\S/gs;
const libraries = new Set(["redis", "server"]);
const indirect = new Set(["_G", "load", "loadstring", "acl_check_cmd"]);
/**
 * Keywords and functions whose running time depends on the data. A script that uses one is kept out of
 * request batches, where it could not escalate (see `at-owner.ts`).
 */
const repeating = new Set([
  "for",
  "while",
  "repeat",
  "function",
  "unpack",
  "cjson",
  "cmsgpack",
  "find",
  "match",
  "gmatch",
  "gsub",
  "upper",
  "lower",
  "reverse",
  "sort",
  "concat",
  "rep",
]);

/** `source` must compile. */
export function analyze(source: Buffer, definitions: CommandDefinitions): Analysis {
  if (source.length > sourceBytesMax) return unknown;
  const tokens = (source.toString("latin1").match(token) ?? []).filter((text) => !text.startsWith("--"));
  const keys = new KeyUses(tokens);
  let isShort = !tokens.some((text) => repeating.has(text));
  let mayAdd = false;
  for (const [i, text] of tokens.entries()) {
    if (indirect.has(text) || (libraries.has(text) && tokens[i + 1] !== ".")) return unknown;
    if (!libraries.has(text) || !/^p?call$/.test(tokens[i + 2]!)) continue;
    const name = /^\(["'](\w+)["'][,)]$/.exec(tokens.slice(i + 3, i + 6).join(""))?.[1]?.toLowerCase() ?? "";
    if (name === "time") continue;
    const { plan, across, isolation, flags = "", keys: specs = [] } = definitions[name] ?? {};
    const [spec] = specs;
    if (
      plan === undefined ||
      name === "move" ||
      specs.length !== 1 ||
      spec!.kind !== "range" ||
      spec!.index !== 1
    )
      return unknown;
    if (!keys.areArguments(i + 6, spec!.numbers[0] !== 0)) return unknown;
    isShort &&= across === undefined || (isolation ?? "strict") !== "strict";
    mayAdd ||= flags.includes("write") && !freeing.test(name);
  }
  return keys.areConstant() ? { usesDeclaredKeys: true, isShort, mayAdd } : unknown;
}

/**
 * Write commands that don't count as adding data. Scripts that release or extend an application's lock must
 * work even when memory is full.
 */
const freeing = /^(del|unlink|getdel|p?expire(at)?|persist|hdel|srem|zrem)$/;

/** Follows `KEYS[n]`, and names declared as `local name = KEYS[n]`. */
class KeyUses {
  readonly #tokens: readonly string[];
  readonly #aliases = new Set<string>();
  /** Positions at which KEYS or an alias is known to keep its value. */
  readonly #harmless = new Set<number>();

  constructor(tokens: readonly string[]) {
    this.#tokens = tokens;
    for (const [i, text] of tokens.entries()) {
      if (text === "#") this.#harmless.add(i + 1);
      if (text !== "local" || tokens[i + 2] !== "=" || !this.#isElement(i + 3)) continue;
      if (!/^(?!(and|or)$)[\w;]/.test(tokens[i + 7] ?? ";")) continue;
      this.#aliases.add(tokens[i + 1]!);
      this.#harmless.add(i + 1).add(i + 3);
    }
  }

  /** Whether the argument at the position is a declared key; with `toEnd`, all later ones too. */
  areArguments(at: number, toEnd: boolean): boolean {
    const isElement = this.#isElement(at);
    if (!isElement && !this.#aliases.has(this.#tokens[at]!)) return false;
    this.#harmless.add(at);
    const end = at + (isElement ? 4 : 1);
    return (
      this.#tokens[end] === ")" || (this.#tokens[end] === "," && (!toEnd || this.areArguments(end + 1, true)))
    );
  }

  /** Any other mention might assign or shadow them. */
  areConstant(): boolean {
    return this.#tokens.every(
      (text, i) => (text !== "KEYS" && !this.#aliases.has(text)) || this.#harmless.has(i),
    );
  }

  #isElement(at: number): boolean {
    return /^KEYS \[ \w+ \]$/.test(this.#tokens.slice(at, at + 4).join(" "));
  }
}

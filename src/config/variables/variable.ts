/** Reads one environment variable, for the command and for `ringcache/postgres/register`. */
import { existsSync, readFileSync } from "node:fs";
import * as v from "valibot";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { toUtf8 } from "../../input/text-file.ts";
import { file, folder, type Kind } from "./kinds.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export interface Variable<T> {
  readonly env: string;
  readonly kind: Kind<T>;
}

const sizeMax = 64 * 1024;

/** `node --env-file` makes a byte order mark or a preceding line part of a variable's name. As there, the real environment wins. */
export function withCleanNames(env: Environment): Environment {
  const all = { ...env };
  for (const name of Object.keys(env)) {
    const clean = /(?:^|\n)\s*(?:export\s+)?(RINGCACHE_\w+)\s*$/i.exec(name)?.[1] ?? name;
    if (clean === name) continue;
    all[clean] ??= env[name];
    delete all[name];
  }
  return all;
}

/** `docker run --env-file` and `set` in cmd.exe pass quotes, trailing spaces and CR on as part of a value. */
export function unquoted(text: string): string {
  return text
    .trim()
    .replace(/^(["'])(.*)\1$/s, "$2")
    .trim();
}

/** Removes surrounding whitespace and quotes, unless they may belong to a password or belong to an existing path. */
export function cleanVariable(value: string | undefined, kind: Kind<unknown>): string {
  if (value === undefined) return "";
  if (kind.isVerbatim) {
    // Never reduced to nothing, which would turn authentication off.
    const line = value.replace(/(?<=[^\r\n])[\r\n]+$/, "");
    if (v.is(kind.schema, line)) return line;
  }
  if ((kind === file || kind === folder) && existsSync(value)) return value;
  return unquoted(value);
}

/** The path in `NAME_FILE`, which names a file that holds the value of `NAME`. Empty if it is unset. */
export function filePathOf(name: string, env: Environment): string {
  return cleanVariable(env[`${name}_FILE`], file);
}

/** The text of a variable, or of its file. Throws OPTION_INVALID, which has a cause if the file can't be read. */
export function variableText({ env: name, kind }: Variable<unknown>, env: Environment): string | undefined {
  const path = filePathOf(name, env);
  if (path === "") return env[name];
  // An option that takes a file gets the path itself, not the content.
  if (kind === file) return path;
  if (env[name])
    throw new RingcacheError("OPTION_INVALID", `${name} and ${name}_FILE are both set: unset one of them.`);
  try {
    return fileText(path, readFileSync(path), kind);
  } catch (cause) {
    throw new RingcacheError("OPTION_INVALID", `Cannot read ${name}_FILE: ${messageOf(cause)}.`, { cause });
  }
}

/** Errors never quote the content. */
export function fileText(path: string, content: Buffer, kind: Kind<unknown>): string {
  const text = toUtf8(content).toString();
  if (text.length > sizeMax) throw new Error(`${path} is larger than ${sizeMax} bytes`);
  // An empty value counts as not set, which would turn authentication off.
  if (kind.isSecret && text.trim() === "") throw new Error(`${path} is empty`);
  if (text.includes("\0")) throw new Error(`${path} contains NUL bytes; save it as UTF-8`);
  return text.replace(/\r?\n$/, "");
}

/** Undefined if the variable is unset or empty. Throws OPTION_INVALID. */
export function readVariable<T>(variable: Variable<T>, env: Environment): T | undefined {
  const text = cleanVariable(variableText(variable, env), variable.kind);
  if (text === "") return undefined;
  const result = v.safeParse(variable.kind.schema, text);
  if (result.success) return result.output;
  throw new RingcacheError("OPTION_INVALID", invalidValueMessage(variable.env, variable.kind, text));
}

/** `source` is the variable or flag that has the text. */
export function invalidValueMessage(source: string, kind: Kind<unknown>, text: string): string {
  return `${source} must be ${kind.bound}${shown(text, kind.isSecret !== true, ", not ")}.`;
}

/**
 * Returns `before` followed by the quoted input, or "" if the input may be secret. Text with an @ may be a
 * misplaced URL with credentials.
 */
export function shown(text: string, mayShow: boolean, before = ""): string {
  if (!mayShow || text.includes("@")) return "";
  return before + JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);
}

/** Resolves `_FILE` variables: `RINGCACHE_NATS_FILE` names a file that holds the value of `RINGCACHE_NATS`. */
import { readFileSync, statSync } from "node:fs";
import * as v from "valibot";
import { messageOf } from "../../base/errors.ts";
import { toUtf8 } from "../../input/text-file.ts";
import { unusedOptions } from "./access.ts";
import { CommandError } from "./command-error.ts";
import { type Option, type OptionName, optionNames, options } from "./options.ts";
import type { CommandLine, Environment } from "./parse.ts";
import { file, type Kind } from "./values.ts";
import { cleanVariable } from "./variable.ts";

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

/**
 * Files are read lazily, so one that the command doesn't use need not exist. Accessing a variable may
 * therefore throw a {@link CommandError}.
 */
export function withFiles(given: Environment): Environment {
  const env = withCleanNames(given);
  const all = { ...env };
  for (const name of optionNames) {
    const { env: variable, kind }: Option<unknown> = options[name];
    if (variable === undefined) continue;
    const path = cleanVariable(env[`${variable}_FILE`], file);
    if (path === "") continue;
    // An option that takes a file gets the path itself, not the content.
    const get = (): string => (kind === file ? path : valueIn(path, variable, kind, env[variable]));
    Object.defineProperty(all, variable, { get });
  }
  return all;
}

/** For each option, the path of the file that holds its value. */
export type OptionFiles = Partial<Record<OptionName, string>>;

/** The files from which the command took options, except pipes, which can't be read again. */
export function optionFiles({ command, access, flags }: CommandLine, given: Environment): OptionFiles {
  const env = withCleanNames(given);
  const entries = optionNames.flatMap((name) => {
    const { env: variable, commands }: Option<unknown> = options[name];
    if (variable === undefined || flags.has(name) || !commands.includes(command)) return [];
    if (unusedOptions[access].includes(name)) return [];
    const path = cleanVariable(env[`${variable}_FILE`], file);
    return path !== "" && statSync(path, { throwIfNoEntry: false })?.isFile() === true ? [[name, path]] : [];
  });
  return Object.fromEntries(entries);
}

export type SecretName = "nats" | "coordination" | "redis-password" | "user";

/** Parses an option's value from file content, exactly as at startup. Errors never quote the content. */
export function secretIn(name: SecretName, path: string, content: Buffer): string {
  const { kind } = options[name];
  const result = v.safeParse(kind.schema, cleanVariable(textOf(path, content, kind), kind));
  if (!result.success) throw new Error(`${path} must contain ${kind.bound}`);
  return result.output;
}

function valueIn(path: string, variable: string, kind: Kind<unknown>, other: string | undefined): string {
  if (other) throw new CommandError(`${variable} and ${variable}_FILE are both set: unset one of them.`, 2);
  try {
    return textOf(path, readFileSync(path), kind);
  } catch (cause) {
    throw new CommandError(`Cannot read ${variable}_FILE: ${messageOf(cause)}.`, 1, { cause });
  }
}

function textOf(path: string, content: Buffer, kind: Kind<unknown>): string {
  const text = toUtf8(content).toString();
  if (text.length > sizeMax) throw new Error(`${path} is larger than ${sizeMax} bytes`);
  // An empty value counts as not set, which would turn authentication off.
  if (kind.isSecret && text.trim() === "") throw new Error(`${path} is empty`);
  if (text.includes("\0")) throw new Error(`${path} contains NUL bytes; save it as UTF-8`);
  return text.replace(/\r?\n$/, "");
}

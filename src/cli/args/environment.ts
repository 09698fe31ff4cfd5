/** The environment, with what its variables have put into files: `RINGCACHE_NATS_FILE` names the file that holds `RINGCACHE_NATS`. */
import { readFileSync } from "node:fs";
import { messageOf } from "../../base/errors.ts";
import { toUtf8 } from "../../input/text-file.ts";
import { CommandError } from "./command-error.ts";
import { type Option, optionNames, options } from "./options.ts";
import type { Environment } from "./parse.ts";
import { file, type Kind } from "./values.ts";
import { cleanVariable } from "./variable.ts";

const sizeMax = 64 * 1024;

/** `node --env-file` makes a byte order mark part of the first variable's name. As there, the real environment wins. */
export function withoutBom(env: Environment): Environment {
  const all = { ...env };
  for (const name of Object.keys(env)) {
    if (name.startsWith("\uFEFF")) all[name.slice(1)] ??= env[name];
  }
  return all;
}

/** A file is read when its variable is asked for: one that the command doesn't take needn't be there. That throws a {@link CommandError}. */
export function withFiles(given: Environment): Environment {
  const env = withoutBom(given);
  const all = { ...env };
  for (const name of optionNames) {
    const { env: variable, kind }: Option<unknown> = options[name];
    if (variable === undefined) continue;
    const path = cleanVariable(env[`${variable}_FILE`], file);
    if (path === "") continue;
    // What takes a file's name has been given it.
    const get = (): string => (kind === file ? path : valueIn(path, variable, kind, env[variable]));
    Object.defineProperty(all, variable, { get });
  }
  return all;
}

function valueIn(path: string, variable: string, kind: Kind<unknown>, other: string | undefined): string {
  if (other) throw new CommandError(`${variable} and ${variable}_FILE are both set: unset one of them.`, 2);
  try {
    const text = toUtf8(readFileSync(path)).toString();
    if (text.length > sizeMax) throw new Error(`${path} is larger than ${sizeMax} bytes`);
    // An empty value counts as not set, which would turn authentication off.
    if (kind.isSecret && text.trim() === "") throw new Error(`${path} is empty`);
    if (text.includes("\0")) throw new Error(`${path} contains NUL bytes; save it as UTF-8`);
    return text.replace(/\r?\n$/, "");
  } catch (cause) {
    throw new CommandError(`Cannot read ${variable}_FILE: ${messageOf(cause)}.`, 1, { cause });
  }
}

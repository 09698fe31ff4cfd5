/** Resolves the options' `_FILE` variables: `RINGCACHE_NATS_FILE` names a file that holds the value of `RINGCACHE_NATS`. */
import { statSync } from "node:fs";
import * as v from "valibot";
import {
  cleanVariable,
  type Environment,
  filePathOf,
  fileText,
  variableText,
  withCleanNames,
} from "../../config/variables/variable.ts";
import { unusedOptions } from "./access.ts";
import { CommandError } from "./command-error.ts";
import { type Option, type OptionName, optionNames, options } from "./options.ts";
import type { CommandLine } from "./parse.ts";

/**
 * Files are read lazily, so one that the command doesn't use need not exist. Accessing a variable may
 * therefore throw a {@link CommandError}.
 */
export function withFiles(given: Environment): Environment {
  const env = withCleanNames(given);
  const all = { ...env };
  for (const name of optionNames) {
    const { env: variable, kind }: Option<unknown> = options[name];
    if (variable === undefined || filePathOf(variable, env) === "") continue;
    const get = (): string | undefined => {
      try {
        return variableText({ env: variable, kind }, env);
      } catch (error) {
        const { message, cause } = error as Error;
        throw new CommandError(message, cause === undefined ? 2 : 1, { cause });
      }
    };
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
    const path = filePathOf(variable, env);
    return path !== "" && statSync(path, { throwIfNoEntry: false })?.isFile() === true ? [[name, path]] : [];
  });
  return Object.fromEntries(entries);
}

export type SecretName = "nats" | "coordination" | "redis-password" | "user";

/** Parses an option's value from file content, exactly as at startup. Errors never quote the content. */
export function secretIn(name: SecretName, path: string, content: Buffer): string {
  const { kind } = options[name];
  const result = v.safeParse(kind.schema, cleanVariable(fileText(path, content, kind), kind));
  if (!result.success) throw new Error(`${path} must contain ${kind.bound}`);
  return result.output;
}

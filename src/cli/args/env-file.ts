/**
 * Reads the files of `node --env-file` again. Node silently drops settings from a file with CR line endings or in UTF-16,
 * and some versions also the one after an indented comment, a line of spaces or an empty value.
 */
import { readFileSync, statSync } from "node:fs";
import { parseEnv } from "node:util";
import type { Environment } from "../../config/variables/variable.ts";
import { toUtf8 } from "../../input/text-file.ts";

/** The variables that ringcache reads. */
const ownName = /^(RINGCACHE_\w+|PG[A-Z_]+)$/i;
/** An assignment, whose value may span lines if it is quoted, or any other line. */
const statement =
  /^[^\S\n]*(?:export[^\S\n]+)?([\w.-]+)[^\S\n]*=[^\S\n]*("[^"]*"|'[^']*'|`[^`]*`|.*)(.*)$|^.+$/gm;

export interface EnvFileReading {
  /** The variables that Node has missed or misread. */
  readonly corrections: Readonly<Record<string, string>>;
  /** Warnings give line numbers, but never values. */
  readonly warnings: readonly string[];
}

/** As in Node, a later file overrides an earlier one, and the real environment overrides both. */
export function readEnvFiles(execArgv: readonly string[], env: Environment): EnvFileReading {
  const byNode: Record<string, string | undefined> = {};
  const intended: Record<string, string> = {};
  const warnings: string[] = [];
  for (const path of pathsIn(execArgv)) {
    const content = readFileSync(path);
    Object.assign(byNode, parseEnv(content.toString()));
    const text = toUtf8(content).toString().replace(/\r\n?/g, "\n");
    if (text.trim() === "") warnings.push(`${path} is empty.`);
    if (text.includes("\0")) warnings.push(`${path} contains NUL characters. Save it as UTF-8.`);
    for (const { 0: whole, 1: name, 2: value = "", 3: rest = "", index } of text.matchAll(statement)) {
      const problem = problemOf(whole, name, value, rest);
      if (problem !== "")
        warnings.push(`${path}, line ${text.slice(0, index).split("\n").length}: ${problem}.`);
      if (name !== undefined && ownName.test(name)) intended[name] = parseValue(value);
    }
  }
  const isMisread = ([name, value]: [string, string]): boolean =>
    env[name] === byNode[name] && env[name] !== value;
  return { corrections: Object.fromEntries(Object.entries(intended).filter(isMisread)), warnings };
}

/** Regular files only: a pipe can't be read again, and `--env-file-if-exists` may name nothing. */
function pathsIn(execArgv: readonly string[]): string[] {
  return execArgv
    .flatMap((word, i) => {
      const match = /^--env-file(?:-if-exists)?(?:=(.*))?$/s.exec(word);
      return match === null ? [] : [match[1] ?? execArgv[i + 1] ?? ""];
    })
    .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true);
}

function parseValue(value: string): string {
  return (parseEnv(`A=${value.trim()}\n`) as Environment).A ?? "";
}

/**
 * Describes what is wrong with a statement, or returns "". `name` is undefined for a line that isn't an
 * assignment. `rest` is the text after a quoted value.
 */
function problemOf(whole: string, name: string | undefined, value: string, rest: string): string {
  if (name === undefined) {
    const mentioned = /^[^#;]*?(RINGCACHE_[A-Z_]+)/.exec(whole)?.[1];
    return mentioned === undefined ? "" : `${mentioned} is ignored, because the line is not NAME=VALUE`;
  }
  const swallowed = /(RINGCACHE_[A-Z_]+)=/.exec(parseValue(value))?.[1];
  if (swallowed !== undefined) return `${swallowed} is ignored, because it is part of the value of ${name}`;
  const following = /^[^#]*?(RINGCACHE_[A-Z_]+)=/.exec(rest)?.[1];
  if (following !== undefined) return `${following} is ignored, because it is on the line of ${name}`;
  if (!ownName.test(name)) return "";
  if (!/^\s*(#|$)/.test(rest))
    return `the value of ${name} ends at its second quote; put all of it in one pair`;
  const isCut = /^(#\S|[^"'`#][^#]*(?<!\s)#)/.test(value);
  return isCut ? `the value of ${name} ends at the #; put it in quotes` : "";
}

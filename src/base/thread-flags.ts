/**
 * The Node flags of ringcache's threads. They must not run the application's preloaded modules, so they don't inherit its
 * flags. But a thread that is given flags of its own has no permission limits, unless those flags repeat them.
 */
import type { WorkerOptions } from "node:worker_threads";
import { hasPermissionLimits } from "./permissions.ts";

const enablesPermissions = /^--(experimental-)?permission(-audit)?$/;
/** `--allow-natives-syntax` is a flag of V8, which a thread refuses. */
const passedOn =
  /^--(no-)?((experimental-)?permission(-audit)?|allow-(?!natives|unsafe).+|tls-keylog|trace-tls)$/;
const takesValue = /^--(allow-fs-read|allow-fs-write|tls-keylog)$/;

/** Read early, because an application may change it for its child processes. */
const nodeOptions = process.env.NODE_OPTIONS ?? "";

/** `env` is the thread's environment, apart from `NODE_OPTIONS`. */
export function threadFlags({
  NODE_OPTIONS: _,
  ...env
}: NodeJS.ProcessEnv): Pick<WorkerOptions, "execArgv" | "env"> {
  const execArgv = flagsToPassOn(nodeOptions, process.execArgv, hasPermissionLimits);
  return execArgv === undefined ? {} : { execArgv, env: { ...env, NODE_NO_WARNINGS: "1" } };
}

/** Undefined if the process has limits that these flags may not show in full. Its threads must then inherit everything. */
export function flagsToPassOn(
  options: string,
  execArgv: readonly string[],
  hasLimits: boolean,
): string[] | undefined {
  const args = [...splitOptions(options), ...execArgv];
  const names = args.map((arg) => arg.split("=")[0]!.replaceAll("_", "-"));
  const has = (pattern: RegExp): boolean => names.some((name) => pattern.test(name));
  if (hasLimits && (!has(enablesPermissions) || has(/^--.*config-file$/))) return undefined;
  return args.flatMap((arg, i) => {
    const name = names[i]!;
    if (!passedOn.test(name) || (!hasLimits && !name.includes("tls"))) return [];
    return takesValue.test(name) && !arg.includes("=") ? `${arg}=${args[i + 1]}` : arg;
  });
}

/** `NODE_OPTIONS` is split at spaces outside double quotes. Inside them, a backslash escapes the next character. */
function splitOptions(options: string): string[] {
  const unquote = (_: string, text: string): string => text.replace(/\\(.)/g, "$1");
  const words = options.match(/(?:"(?:\\.|[^"\\])*"|[^ "])+/g) ?? [];
  return words.map((word) => word.replace(/"((?:\\.|[^"\\])*)"/g, unquote));
}

/**
 * The Node flags of ringcache's threads. They must not run the application's preloaded modules, so they don't inherit its
 * flags. But a thread that is given flags of its own has no permission limits, unless those flags repeat them.
 */
import { isAbsolute, join, resolve } from "node:path";
import type { WorkerOptions } from "node:worker_threads";
import { hasPermissionLimits } from "./permissions.ts";

type ThreadFlags = Pick<WorkerOptions, "execArgv" | "env">;

export interface Limits {
  /** The working directory to which relative paths in the flags refer. */
  readonly folder: string;
  /** As `process.permission.has`. */
  has(scope: string, path?: string): boolean;
}

const enablesPermissions = /^--permission(-audit)?$/;
const debugsTls = /^--(tls-keylog|trace-tls)$/;
const takesValue = /^--(allow-fs-read|allow-fs-write|tls-keylog)$/;
/** The permissions that a node uses. */
const scopes = new Map([
  ["--allow-fs-read", "fs.read"],
  ["--allow-fs-write", "fs.write"],
  ["--allow-net", "net"],
  ["--allow-worker", "worker"],
]);

// Both are read early, because an application may change its environment and its working directory.
const nodeOptions = process.env.NODE_OPTIONS ?? "";
const ownLimits: Limits | undefined = hasPermissionLimits
  ? { folder: resolve(), has: (scope, path) => process.permission.has(scope, path) }
  : undefined;

/** For a thread that uses neither files nor the network. */
export function isolatedThreadFlags(): ThreadFlags {
  return { execArgv: hasPermissionLimits ? ["--permission"] : [], env: { NODE_NO_WARNINGS: "1" } };
}

/** For a thread with the process's permissions. Throws if they can't be reproduced. */
export function nodeThreadFlags(): ThreadFlags {
  const execArgv = flagsToPassOn(nodeOptions, process.execArgv, ownLimits);
  const { NODE_OPTIONS: _, ...env } = process.env;
  if (execArgv !== undefined) return { execArgv, env: { ...env, NODE_NO_WARNINGS: "1" } };
  if (resolve() === ownLimits?.folder) return {};
  throw new Error("it would apply the process's permissions to another working directory");
}

/** Undefined if the process has limits that these flags may not show in full. Its thread must then inherit everything. */
export function flagsToPassOn(
  options: string,
  execArgv: readonly string[],
  limits?: Limits,
): string[] | undefined {
  const flags = [...splitOptions(options), ...execArgv].map((arg, i, args) => {
    const [written = "", inline] = arg.split(/=(.*)/s);
    const name = written.replaceAll("_", "-");
    return { name, value: takesValue.test(name) ? (inline ?? args[i + 1]) : undefined };
  });
  const has = (pattern: RegExp): boolean => flags.some(({ name }) => pattern.test(name));
  if (limits !== undefined && (!has(enablesPermissions) || has(/^--.*config-file$/))) return undefined;
  return flags.flatMap(({ name, value }) => {
    if (limits !== undefined && scopes.has(name)) return grantOf(name, value, limits);
    return debugsTls.test(name) || (limits !== undefined && enablesPermissions.test(name))
      ? flagOf(name, value)
      : [];
  });
}

function grantOf(name: string, value: string | undefined, { folder, has }: Limits): string {
  const path = value === undefined || value === "*" || isAbsolute(value) ? value : join(folder, value);
  if (has(scopes.get(name)!, path === "*" ? undefined : path)) return flagOf(name, path);
  throw new Error(`${flagOf(name, path)} would give it a permission that the process doesn't have`);
}

function flagOf(name: string, value: string | undefined): string {
  return value === undefined ? name : `${name}=${value}`;
}

/** `NODE_OPTIONS` is split at spaces outside double quotes. Inside them, a backslash escapes the next character. */
function splitOptions(options: string): string[] {
  const unquote = (_: string, text: string): string => text.replace(/\\(.)/g, "$1");
  const words = options.match(/(?:"(?:\\.|[^"\\])*"|[^ "])+/g) ?? [];
  return words.map((word) => word.replace(/"((?:\\.|[^"\\])*)"/g, unquote));
}

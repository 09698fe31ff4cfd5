/** Reads libpq's connection service file and password file. A file that can't be read counts as missing. */

import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { homeFolder } from "../../base/machine.ts";
import { toUtf8 } from "../../input/text-file.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

const isWindows = process.platform === "win32";

function userFolder(env: Environment): string {
  return isWindows ? join(env.APPDATA ?? "", "postgresql") : env.HOME || homeFolder();
}

export function defaultPasswordFile(env: Environment): string {
  return join(userFolder(env), isWindows ? "pgpass.conf" : ".pgpass");
}

/** The lines of the service's section, from the user's file or else the system's. Undefined if neither has it. */
export function readService(name: string, env: Environment): string[] | undefined {
  const paths = [env.PGSERVICEFILE || join(userFolder(env), ".pg_service.conf")];
  if (env.PGSYSCONFDIR) paths.push(join(env.PGSYSCONFDIR, "pg_service.conf"));
  for (const path of paths) {
    const lines = linesOf(path).map((line) => line.trim());
    const start = lines.findIndex((line) => line.startsWith(`[${name}]`));
    if (start < 0) continue;
    const end = lines.findIndex((line, index) => index > start && line.startsWith("["));
    return lines.slice(start + 1, end < 0 ? undefined : end).filter((line) => /^[^#]/.test(line));
  }
  return undefined;
}

/** The password on the first line that matches; empty if there is none, or if other users can access the file. */
export function readPassword(
  path: string,
  login: readonly [host: string, port: string, database: string, user: string],
): string {
  const unescaped = (field: string): string => field.replace(/\\(.)/g, "$1");
  for (const line of linesOf(path, isWindows ? 0 : 0o077)) {
    const fields = Array.from(line.matchAll(/(?:^|:)((?:\\.?|[^:\\])*)/g), (match) => match[1]!);
    if (fields.length < 5) continue;
    if (login.every((part, i) => fields[i] === "*" || unescaped(fields[i]!) === part))
      return unescaped(fields[4]!);
  }
  return "";
}

function linesOf(path: string, forbiddenModeBits = 0): string[] {
  try {
    const stats = statSync(path);
    return stats.isFile() && (stats.mode & forbiddenModeBits) === 0
      ? toUtf8(readFileSync(path))
          .toString()
          .split(/\r\n?|\n/)
      : [];
  } catch {
    return [];
  }
}

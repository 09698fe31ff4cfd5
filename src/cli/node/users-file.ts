/** The file of `--users`: nodes read it, and `ringcache user` edits it. */
import { readFile } from "node:fs/promises";
import { messageOf } from "../../base/errors.ts";
import { normalizeLines } from "../../input/text-file.ts";
import { LiveFiles } from "../../net/tls/live-files.ts";
import type { User } from "../../users/user.ts";
import { usersOf } from "../../users/user-lines.ts";
import { Users } from "../../users/users.ts";
import { CommandError } from "../args/command-error.ts";
import { replaceFile } from "../client/replace-file.ts";
import type { FileContext } from "./secret-files.ts";

/** Returns undefined if the path is empty. Changes to the file take effect within seconds. Throws OPTION_INVALID. */
export async function openUsers(
  path: string,
  { reloads, runtime, log }: FileContext,
): Promise<Users | undefined> {
  if (path === "") return undefined;
  const parse = ([content]: readonly Buffer[]): User[] => usersOf(String(content));
  const file = await LiveFiles.open({ what: "the users file", paths: [path], parse, runtime, log });
  const users = new Users(file.value, runtime, log);
  file.onChange((next) => users.replace(next));
  reloads.push(file);
  return users;
}

/** Throws a {@link CommandError}. */
export async function readUsers(path: string): Promise<string> {
  try {
    return normalizeLines(await readFile(path)).toString();
  } catch (cause) {
    throw new CommandError(`Cannot read the --users file: ${messageOf(cause)}.`, 1, { cause });
  }
}

/** Replaces the file atomically, so that a node reads either the old content or the new. */
export async function writeUsers(path: string, text: string): Promise<void> {
  try {
    await replaceFile(path, text);
  } catch (cause) {
    throw new CommandError(`Cannot write the --users file: ${messageOf(cause)}.`, 1, { cause });
  }
}

import { parseChoice } from "../../input/choice.ts";
import { hashOf, passwordBytesMax } from "../../users/password.ts";
import { type Role, roles } from "../../users/role.ts";
import { isUserName, userLine, usersOf } from "../../users/user-lines.ts";
import { CommandError } from "../args/command-error.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { askPassword } from "../client/password.ts";
import { readUsers, writeUsers } from "../node/users-file.ts";

/** `ringcache user add|list|remove [NAME] [ROLE] --users FILE`: edits the file that nodes read. */
export async function user(context: ClientContext): Promise<number> {
  const [action = "", name = "", roleName = "read"] = context.operands;
  const path = context.values.users;
  if (path === "") throw new CommandError("--users must specify the users file.", 2);
  if (action === "list") return await list(context, path);
  if (action !== "add" && action !== "remove") {
    throw new CommandError("`ringcache user` takes add, list or remove.", 2);
  }
  if (!isUserName(name)) {
    throw new CommandError("A user name must be 1 to 64 letters, digits, `_`, `.`, `@` or `-`.", 2);
  }
  if (action === "remove") return await remove(context, path, name);
  const role = parseChoice(roleName, roles);
  if (role === undefined) throw new CommandError(`The role must be one of ${roles.join(", ")}.`, 2);
  return await add(context, path, name, role);
}

async function add(context: ClientContext, path: string, name: string, role: Role): Promise<number> {
  const { terminal, values } = context;
  const password = await askPassword(terminal, `Password for ${name}: `, true);
  if (password.length === 0 || password.length > passwordBytesMax) {
    throw new CommandError(`The password must be 1 to ${passwordBytesMax} bytes.`, 1);
  }
  const { keys, channels } = values;
  const line = userLine(name, { role, keys, channels }, await hashOf(password));
  const text = await readUsers(path).catch(emptyIfMissing);
  const others = linesWithout(text, name);
  // Validate the whole file, so that an existing error is reported instead of written back for nodes to
  // reload.
  usersOf([...others, line].join("\n"));
  await writeUsers(path, `${[...others, line].join("\n")}\n`);
  const words = `Saved user ${name} (role ${role}). Nodes reload the file within seconds.\n`;
  await printResult(context, { name, role, keys, channels }, words);
  return 0;
}

async function remove(context: ClientContext, path: string, name: string): Promise<number> {
  const text = await readUsers(path);
  const others = linesWithout(text, name);
  if (others.length === text.trimEnd().split("\n").length) {
    throw new CommandError(`User ${name} does not exist.`, 1);
  }
  if (others.every((line) => /^\s*(#|$)/.test(line))) {
    throw new CommandError(
      `${name} is the only user: add another one first. Nodes reject an empty users file.`,
      1,
    );
  }
  await writeUsers(path, others.map((line) => `${line}\n`).join(""));
  await printResult(context, { name, removed: true }, `Removed user ${name}.\n`);
  return 0;
}

/** Prints one line per user, in JSON too. */
async function list(context: ClientContext, path: string): Promise<number> {
  for (const { name, rights } of usersOf(await readUsers(path))) {
    const patterns = [
      ...rights.keys.map((key) => `~${key}`),
      ...rights.channels.map((channel) => `&${channel}`),
    ];
    const { role, keys, channels } = rights;
    await printResult(context, { name, role, keys, channels }, `${[name, role, ...patterns].join(" ")}\n`);
  }
  return 0;
}

function linesWithout(text: string, name: string): string[] {
  const lines = text.trimEnd() === "" ? [] : text.trimEnd().split("\n");
  return lines.filter((line) => line.trim().split(/\s+/)[0] !== name);
}

/** Treats a missing file as empty, so that adding the first user creates it. */
function emptyIfMissing(error: CommandError): string {
  if ((error.cause as NodeJS.ErrnoException).code === "ENOENT") return "";
  throw error;
}

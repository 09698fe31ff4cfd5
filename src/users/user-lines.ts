/**
 * The users file has one user per line, as in `alice write $scrypt$… ~app:* &news:*`. As in Redis ACLs, `~`
 * starts a key pattern and `&` a channel pattern. Empty lines and lines that start with `#` are ignored.
 */
import { RingcacheError } from "../base/errors.ts";
import { isHash, matchesHash } from "./password.ts";
import { type Role, roles } from "./role.ts";
import { isPattern, patternsMax, type Rights, User } from "./user.ts";

export const usersMax = 10_000;

export function isUserName(text: string): boolean {
  return /^[A-Za-z0-9_.@-]{1,64}$/.test(text);
}

export function userLine(name: string, { role, keys, channels }: Rights, hash: string): string {
  return [
    name,
    role,
    hash,
    ...keys.map((key) => `~${key}`),
    ...channels.map((channel) => `&${channel}`),
  ].join(" ");
}

/** Throws OPTION_INVALID. The message gives the line number but never quotes the line. */
export function usersOf(text: string): User[] {
  const users = new Map<string, User>();
  for (const [i, line] of text.split(/\r?\n/).entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const user = userOf(line.trim());
    const what = typeof user === "string" ? user : users.has(user.name) ? "a duplicate user name" : undefined;
    if (what !== undefined) throw new RingcacheError("OPTION_INVALID", `line ${i + 1} has ${what}`);
    users.set((user as User).name, user as User);
    if (users.size > usersMax) {
      throw new RingcacheError("OPTION_INVALID", `there are more than ${usersMax} users`);
    }
  }
  // A file that is being replaced is briefly empty, and that must not sign out every user.
  if (users.size === 0) throw new RingcacheError("OPTION_INVALID", "it contains no users");
  return [...users.values()];
}

/** Returns the user, or a description of the error. */
function userOf(line: string): User | string {
  const [name = "", role = "", hash = "", ...patterns] = line.split(/\s+/);
  if (!isUserName(name))
    return "an invalid user name (expected 1 to 64 letters, digits, `_`, `.`, `@` or `-`)";
  if (!isRole(role)) return `an invalid role (expected one of ${roles.join(", ")})`;
  if (!isHash(hash)) return "an invalid password hash (use `ringcache user add`)";
  const [keys, channels]: [string[], string[]] = [[], []];
  for (const word of patterns) {
    const [mark, pattern] = [word[0], word.slice(1)];
    if ((mark !== "~" && mark !== "&") || !isPattern(pattern)) {
      return "an invalid pattern (expected ~KEYS or &CHANNELS, with at most one *)";
    }
    (mark === "~" ? keys : channels).push(pattern);
  }
  if (keys.length > patternsMax || channels.length > patternsMax) return `more than ${patternsMax} patterns`;
  return new User(name, { role, keys, channels }, line, (password) => matchesHash(password, hash));
}

function isRole(text: string): text is Role {
  return (roles as readonly string[]).includes(text);
}

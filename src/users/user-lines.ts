/**
 * The file of users: one a line, as in `alice write $scrypt$… ~app:* &news:*`. `~` is before a pattern of keys and `&` before one of channels, as in Redis. Empty lines
 * and those that begin with `#` are passed over.
 */
import { RingcacheError } from "../base/errors.ts";
import { isHash, isHashed } from "./password.ts";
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

/** Throws OPTION_INVALID with a sentence that names the line, and nothing of its text. */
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
  // A file that is being replaced is empty for a moment: that isn't to send everybody away.
  if (users.size === 0) throw new RingcacheError("OPTION_INVALID", "it contains no users");
  return [...users.values()];
}

/** Or what is wrong with it. */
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
  return new User(name, { role, keys, channels }, line, (password) => isHashed(password, hash));
}

function isRole(text: string): text is Role {
  return (roles as readonly string[]).includes(text);
}

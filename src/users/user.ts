/** A user of the Redis and HTTP APIs: name, role, and permitted keys and channels. */
import { globOf, patternSizeBytesMax } from "../input/glob.ts";
import { isSame } from "./password.ts";
import { includes, type Role } from "./role.ts";

export interface Rights {
  readonly role: Role;
  /** Glob patterns, as for KEYS. */
  readonly keys: readonly string[];
  readonly channels: readonly string[];
}

/** Resolves to whether the password is correct. */
export type PasswordCheck = (password: Buffer) => Promise<boolean>;

/** Applies separately to key and channel patterns. */
export const patternsMax = 100;

const all = "*";

/** Allows at most one `*`. More would require searching through the name, which may be long. */
export function isPattern(text: string): boolean {
  if (text.length > patternSizeBytesMax || !/^[!-~]+$/.test(text)) return false;
  if (text.indexOf("*") === text.lastIndexOf("*")) return true;
  // Stars that are escaped or in a character class are literals.
  return text.replace(/\\.|\[(?:\\.|[^\]\\])*\]/g, "").split("*").length <= 2;
}

type Matches = (name: Buffer) => boolean;

function matchesOf(patterns: readonly string[]): Matches {
  const all = patterns.map((pattern) => globOf(Buffer.from(pattern)));
  return (name) => all.some((matches) => matches(name));
}

export class User {
  readonly name: string;
  readonly rights: Rights;
  /** Changes whenever anything about the user does. */
  readonly version: string;
  readonly isPassword: PasswordCheck;
  readonly hasAllKeys: boolean;
  /** May read and write every entry. */
  readonly hasAllEntries: boolean;
  readonly hasAllChannels: boolean;
  /** The approximate number of steps to match a name of any length against all patterns. */
  readonly work: number;
  /** Compiled lazily, because most users may never connect. */
  #keys: Matches | undefined;
  #channels: Matches | undefined;

  constructor(name: string, rights: Rights, version: string, isPassword: PasswordCheck) {
    this.name = name;
    this.rights = rights;
    this.version = version;
    this.isPassword = isPassword;
    this.hasAllKeys = rights.keys.includes(all);
    this.hasAllEntries = this.hasAllKeys && includes(rights.role, "write");
    this.hasAllChannels = rights.channels.includes(all);
    this.work = [...rights.keys, ...rights.channels].reduce((sum, { length }) => sum + length, 0);
  }

  is(role: Role): boolean {
    return includes(this.rights.role, role);
  }

  mayUse(key: Buffer): boolean {
    if (this.hasAllKeys) return true;
    this.#keys ??= matchesOf(this.rights.keys);
    return this.#keys(key);
  }

  /** Whether the user may publish or subscribe to the channel. */
  mayUseChannel(channel: Buffer): boolean {
    if (this.hasAllChannels) return true;
    this.#channels ??= matchesOf(this.rights.channels);
    return this.#channels(channel);
  }

  /** As in Redis, a pattern subscription must equal one of the user's own patterns. */
  mayUseChannelPattern(pattern: Buffer): boolean {
    return this.hasAllChannels || this.rights.channels.includes(pattern.toString("latin1"));
  }
}

/** The implicit user when no users are configured. */
export const everybody: User = new User(
  "default",
  { role: "admin", keys: [all], channels: [all] },
  "",
  async () => true,
);

/** The only user of a server that has a password but no users file. `version` must change with the password. */
export function defaultUser(password: string, version = ""): User {
  const right = Buffer.from(password);
  return new User(everybody.name, everybody.rights, version, async (given) => isSame(given, right));
}

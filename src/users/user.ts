/** One of those who may use the doors: by what name, and for what. */
import { globOf, patternSizeBytesMax } from "../cache/operations/types/glob.ts";
import { isSame } from "./password.ts";
import { includes, type Role } from "./role.ts";

export interface Rights {
  readonly role: Role;
  /** As those of KEYS. */
  readonly keys: readonly string[];
  readonly channels: readonly string[];
}

/** Resolves with whether it is the user's password. */
export type PasswordCheck = (password: Buffer) => Promise<boolean>;

/** Of each kind. */
export const patternsMax = 100;

const all = "*";

/** With more than one `*` it would have to be searched for in the name, which may be long. */
export function isPattern(text: string): boolean {
  if (text.length > patternSizeBytesMax || !/^[!-~]+$/.test(text)) return false;
  if (text.indexOf("*") === text.lastIndexOf("*")) return true;
  // Some may stand for themselves.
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
  /** About how many steps it takes to hold a name against all patterns, however long it is. */
  readonly work: number;
  /** Compiled when they are first needed: of many users few may ever come. */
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

  /** Publishes in the channel, or subscribes to it. */
  mayHear(channel: Buffer): boolean {
    if (this.hasAllChannels) return true;
    this.#channels ??= matchesOf(this.rights.channels);
    return this.#channels(channel);
  }

  /** As in Redis, only what is among the user's own patterns can be subscribed to as a pattern. */
  mayHearAll(pattern: Buffer): boolean {
    return this.hasAllChannels || this.rights.channels.includes(pattern.toString("latin1"));
  }
}

/** Whoever comes in where there are no users. */
export const everybody: User = new User(
  "default",
  { role: "admin", keys: [all], channels: [all] },
  "",
  async () => true,
);

/** The only user of a door that has a password and no list of users. `version` must change with the password. */
export function defaultUser(password: string, version = ""): User {
  const right = Buffer.from(password);
  return new User(everybody.name, everybody.rights, version, async (given) => isSame(given, right));
}

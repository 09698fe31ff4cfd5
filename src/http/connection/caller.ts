/** Who has sent a request, and what they may ask for. */

import { RingcacheError } from "../../base/errors.ts";
import type { Code } from "../../cache/keyspace/operation.ts";
import { table } from "../../cache/operations/table.ts";
import type { Role } from "../../users/role.ts";
import type { SignIn } from "../../users/sign-outs.ts";
import type { User } from "../../users/user.ts";
import type { Users } from "../../users/users.ts";

export interface Caller {
  /** The name of the user; empty: it is none. */
  readonly user: string;
  /** Undefined: they are let in to nothing but what is open to everyone. */
  readonly role: Role | undefined;
  readonly hasAllKeys: boolean;
  /** Whether the key matches their key patterns. */
  hasKey(key: Buffer): boolean;
  /** Throws PROTECTED, UNAUTHORIZED or FORBIDDEN if they may not do what takes this role. */
  may(role: Role): void;
  /** The same for an entry; undefined: for all, whatever their keys are. */
  mayUse(key: Buffer | undefined): void;
}

/** There are no users. */
export const anybody: Caller = {
  user: "",
  role: "admin",
  hasAllKeys: true,
  hasKey: () => true,
  may() {},
  mayUse() {},
};

/** One who is let in to nothing but what is open to everyone. */
export function refused(error: RingcacheError): Caller {
  const refuse = (): never => {
    throw error;
  };
  return { user: "", role: undefined, hasAllKeys: false, hasKey: () => false, may: refuse, mayUse: refuse };
}

export class SignedIn implements Caller {
  readonly user: string;
  readonly role: Role;
  readonly hasAllKeys: boolean;
  readonly #user: User;
  readonly #signIn: SignIn | undefined;

  /** `signIn`: by a token; undefined: by name and password. */
  constructor(user: User, signIn?: SignIn) {
    this.user = user.name;
    this.role = user.rights.role;
    this.hasAllKeys = user.hasAllKeys;
    this.#user = user;
    this.#signIn = signIn;
  }

  /** The user is still one of them, with the same rights, and hasn't signed out. */
  isOneOf(users: Users): boolean {
    return users.has(this.#user) && (this.#signIn === undefined || !users.signOuts.has(this.#signIn));
  }

  hasKey(key: Buffer): boolean {
    return this.#user.mayUse(key);
  }

  may(role: Role): void {
    if (!this.#user.is(role)) {
      const has = `${this.user} has the role ${this.role}`;
      throw new RingcacheError("FORBIDDEN", `${has}; this request requires ${role}.`);
    }
  }

  mayUse(key: Buffer | undefined): void {
    if (this.hasAllKeys || (key !== undefined && this.#user.mayUse(key))) return;
    const what =
      key === undefined ? "this request requires access to all keys" : "this key isn't one of them";
    throw new RingcacheError("FORBIDDEN", `${this.user} is restricted to some keys; ${what}.`);
  }
}

/** What a caller must be to have that operation carried out. */
export function roleFor(code: Code): Role {
  return table[code]!.may === "read" ? "read" : "write";
}

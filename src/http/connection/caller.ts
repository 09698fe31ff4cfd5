/** The identity and permissions of a request's sender. */

import { RingcacheError } from "../../base/errors.ts";
import type { Code } from "../../engine/keyspace/operation.ts";
import { operationTable } from "../../engine/operations/table.ts";
import type { Role } from "../../users/role.ts";
import type { SignIn } from "../../users/sign-outs.ts";
import type { User } from "../../users/user.ts";
import type { Users } from "../../users/users.ts";

export interface Caller {
  /** The user name. Empty for an anonymous caller. */
  readonly user: string;
  /** Undefined if the caller may use only public routes. */
  readonly role: Role | undefined;
  readonly hasAllKeys: boolean;
  /** Whether the key matches the caller's key patterns. */
  hasKey(key: Buffer): boolean;
  /** Throws PROTECTED, UNAUTHORIZED or FORBIDDEN unless the caller has at least this role. */
  requireRole(role: Role): void;
  /** Throws the same errors unless the caller may access the key. Undefined requires access to all keys. */
  requireKeyAccess(key: Buffer | undefined): void;
}

/** A caller with full access, used when no users are configured. */
export const unrestrictedCaller: Caller = {
  user: "",
  role: "admin",
  hasAllKeys: true,
  hasKey: () => true,
  requireRole() {},
  requireKeyAccess() {},
};

/** A caller that may use only public routes. Every permission check throws `error`. */
export function refusedCaller(error: RingcacheError): Caller {
  const refuse = (): never => {
    throw error;
  };
  return {
    user: "",
    role: undefined,
    hasAllKeys: false,
    hasKey: () => false,
    requireRole: refuse,
    requireKeyAccess: refuse,
  };
}

export class SignedIn implements Caller {
  readonly user: string;
  readonly role: Role;
  readonly hasAllKeys: boolean;
  readonly #user: User;
  readonly #signIn: SignIn | undefined;

  /** `signIn` is the token's session, or undefined for password authentication. */
  constructor(user: User, signIn?: SignIn) {
    this.user = user.name;
    this.role = user.rights.role;
    this.hasAllKeys = user.hasAllKeys;
    this.#user = user;
    this.#signIn = signIn;
  }

  /** Whether the user still exists with the same rights, and hasn't signed out. */
  isStillValid(users: Users): boolean {
    return users.has(this.#user) && (this.#signIn === undefined || !users.signOuts.has(this.#signIn));
  }

  hasKey(key: Buffer): boolean {
    return this.#user.mayUse(key);
  }

  requireRole(role: Role): void {
    if (!this.#user.is(role)) {
      const has = `${this.user} has the role ${this.role}`;
      throw new RingcacheError("FORBIDDEN", `${has}; this request requires ${role}.`);
    }
  }

  requireKeyAccess(key: Buffer | undefined): void {
    if (this.hasAllKeys || (key !== undefined && this.#user.mayUse(key))) return;
    const what =
      key === undefined ? "this request requires access to all keys" : "this key isn't one of them";
    throw new RingcacheError("FORBIDDEN", `${this.user} is restricted to some keys; ${what}.`);
  }
}

/** The role required to execute the operation. */
export function roleFor(code: Code): Role {
  return operationTable[code]!.may === "read" ? "read" : "write";
}

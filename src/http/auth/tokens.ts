/**
 * Stateless session tokens, which a browser keeps instead of a password. A token has a user name, an expiry
 * and a signature that only the cluster's nodes can produce, so every node accepts it without storing it. It
 * becomes invalid when anything about its user changes, or the user signs out.
 */
import { timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import type { Runtime } from "../../base/runtime.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { type SignIn, signInIdBytes } from "../../users/sign-outs.ts";
import type { User } from "../../users/user.ts";
import type { Users } from "../../users/users.ts";

export const tokenSeconds: number = 12 * 3_600;

const cookieName = "ringcache";
const form = /^(\d{1,12})\.([A-Za-z0-9_-]{16})\.([A-Za-z0-9_-]{43})\.([A-Za-z0-9_.@-]{1,64})$/;

export class Tokens {
  readonly #service: CacheService;
  readonly #runtime: Runtime;

  constructor(service: CacheService, runtime: Runtime) {
    this.#service = service;
    this.#runtime = runtime;
  }

  /** Throws NOT_READY. */
  issue(user: User): string {
    const endSeconds = Math.floor(this.#runtime.wallMs() / 1000) + tokenSeconds;
    const id = this.#runtime.randomBytes(signInIdBytes).toString("base64url");
    const [signature] = this.#sign({ endSeconds, id, user: user.name }, user);
    return `${endSeconds}.${id}.${signature!.toString("base64url")}.${user.name}`;
  }

  /**
   * Verifies a token. Returns undefined if it is invalid or has expired. The caller must still check
   * `SignOuts` for a revocation. Throws NOT_READY.
   */
  signInOf(token: string, users: Users): SignIn | undefined {
    const [, end, id = "", signature = "", name = ""] = form.exec(token) ?? [];
    const user = users.find(name);
    const signIn = { endSeconds: Number(end), id, user: name };
    if (user === undefined || signIn.endSeconds * 1000 <= this.#runtime.wallMs()) return undefined;
    const given = Buffer.from(signature, "base64url");
    const isRight = this.#sign(signIn, user).some((right) => timingSafeEqual(given, right));
    return isRight ? signIn : undefined;
  }

  #sign({ endSeconds, id }: SignIn, { name, version }: User): readonly Buffer[] {
    return this.#service.sign(`${endSeconds} ${id} ${name} ${version}`);
  }
}

/** The request's token, from the `Authorization` header or else the session cookie. */
export function tokenOf({ authorization = "", cookie = "" }: IncomingHttpHeaders): string | undefined {
  const bearer = /^bearer +(\S+)$/i.exec(authorization)?.[1];
  return bearer ?? new RegExp(`(?:^|; *)${cookieName}=([^;]*)`).exec(cookie)?.[1];
}

/**
 * A `Set-Cookie` value that is hidden from scripts and not sent cross-site. An empty token deletes the cookie.
 * Without `Path`, it applies to the folder of `/login` as the browser sees it, which includes a proxy's prefix.
 */
export function setCookie(token: string, isSecure: boolean): string {
  const seconds = token === "" ? 0 : tokenSeconds;
  return `${cookieName}=${token}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${isSecure ? "; Secure" : ""}`;
}

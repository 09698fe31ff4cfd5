/** Identifies the caller of an HTTP request: by password or token, or by its address if no users are configured. */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { clientAddress } from "../../net/addresses.ts";
import type { User } from "../../users/user.ts";
import type { Credentials, LoginOrigin, Users } from "../../users/users.ts";
import { type Caller, refusedCaller, SignedIn, unrestrictedCaller } from "../connection/caller.ts";
import { connectionOf } from "../connection/http-connection.ts";
import type { KnownHosts } from "./browsers.ts";
import { type Tokens, tokenOf } from "./tokens.ts";

/** A caller from another machine, when no users are configured. */
const remoteCaller = refusedCaller(
  new RingcacheError(
    "PROTECTED",
    "No users are configured, so only local clients are served; set --users, or --insecure to allow unauthenticated access.",
  ),
);

const unauthenticatedCaller = refusedCaller(
  new RingcacheError("UNAUTHORIZED", "Authentication required: send a user name and password, or a token."),
);

const unknownHostCaller = refusedCaller(
  new RingcacheError("FORBIDDEN", "The Host header is not allowed; add the name to --host."),
);

const proxyHeaders = new Set(["forwarded", "x-forwarded-for", "x-real-ip", "via"]);
const proxyHeaderLengths = new Set([...proxyHeaders].map(({ length }) => length));

export interface AuthenticatorOptions {
  /** Undefined if no users are configured. */
  readonly users: Users | undefined;
  readonly tokens: Tokens;
  /** Without users, give full access to all clients instead of only to those on this machine. */
  readonly isInsecure: boolean;
  readonly hosts: KnownHosts;
}

export class Authenticator {
  readonly #options: AuthenticatorOptions;
  readonly #callers = new WeakMap<User, Caller>();

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
  }

  /** The number of attempts with a wrong password. */
  failures = 0;

  get hasUsers(): boolean {
    return this.#options.users !== undefined;
  }

  /** With users, any name will do, because a page under a rebound name has no credentials. */
  readonly acceptsHost = (host: string): boolean => this.hasUsers || this.#options.hosts.has(host);

  /**
   * Returns a promise only if the password has not been verified before. Failed authentication yields a
   * caller without rights instead of a rejection.
   */
  callerOf(req: IncomingMessage): Caller | Promise<Caller> {
    const { users } = this.#options;
    if (users === undefined) return this.#withoutUsers(req);
    const credentials = credentialsOf(req.headers.authorization);
    if (credentials === undefined) return this.#byToken(req, users);
    const remembered = users.remembered(credentials);
    if (remembered !== undefined) return this.#callerFor(remembered);
    return this.signIn(credentials, req).then(
      (user) => this.#callerFor(user),
      (error: unknown) => {
        if (error instanceof RingcacheError) return refusedCaller(error);
        throw error;
      },
    );
  }

  /** Throws FORBIDDEN if no users are configured, and the errors of `Users.signIn`. */
  async signIn(credentials: Credentials, req: IncomingMessage): Promise<User> {
    const { users } = this.#options;
    if (users === undefined) throw new RingcacheError("FORBIDDEN", "This node has no users.");
    try {
      return await users.signIn(credentials, fromOf(req));
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "UNAUTHORIZED") this.failures++;
      throw error;
    }
  }

  /** Revokes the request's token, if it has one. Throws NOT_READY, and the errors of {@link SignOuts.add}. */
  async signOut({ headers }: IncomingMessage): Promise<void> {
    const { users, tokens } = this.#options;
    const token = tokenOf(headers);
    const signIn = users && token !== undefined ? tokens.signInOf(token, users) : undefined;
    if (signIn !== undefined) await users!.signOuts.add(signIn);
  }

  /** Admits a caller by its address. The `Host` header must also name this node, which prevents DNS rebinding. */
  #withoutUsers(req: IncomingMessage): Caller {
    const { isInsecure, hosts } = this.#options;
    const connection = connectionOf(req.socket);
    if (!isInsecure && (!connection.isLocal || isProxied(req))) return remoteCaller;
    // The header is nearly always the same as in the connection's previous request.
    const host = hostOf(req);
    if (host === connection.knownHost) return unrestrictedCaller;
    // With TLS, the certificate has already proved that the name belongs to this node.
    if (host !== undefined && !("encrypted" in req.socket) && !hosts.has(host)) return unknownHostCaller;
    connection.knownHost = host;
    return unrestrictedCaller;
  }

  #byToken({ headers }: IncomingMessage, users: Users): Caller {
    const token = tokenOf(headers);
    if (token === undefined) return unauthenticatedCaller;
    try {
      const signIn = this.#options.tokens.signInOf(token, users);
      if (signIn === undefined || users.signOuts.has(signIn)) return unauthenticatedCaller;
      return new SignedIn(users.find(signIn.user)!, signIn);
    } catch (error) {
      if (error instanceof RingcacheError) return refusedCaller(error);
      throw error;
    }
  }

  #callerFor(user: User): Caller {
    let caller = this.#callers.get(user);
    if (caller === undefined) {
      caller = new SignedIn(user);
      this.#callers.set(user, caller);
    }
    return caller;
  }
}

/** Whether a proxy forwarded the request, in which case the real client may be anywhere. */
function isProxied({ rawHeaders }: IncomingMessage): boolean {
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]!;
    if (proxyHeaderLengths.has(name.length) && proxyHeaders.has(name.toLowerCase())) return true;
  }
  return false;
}

/** Reads `rawHeaders`, so that Node doesn't have to build the `headers` object. */
function hostOf({ rawHeaders }: IncomingMessage): string | undefined {
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]!;
    if (name.length === 4 && name.toLowerCase() === "host") return rawHeaders[i + 1];
  }
  return undefined;
}

function fromOf({ socket }: IncomingMessage): LoginOrigin {
  return { api: "http", address: clientAddress(socket), isGone: () => socket.destroyed };
}

/** Parses HTTP Basic credentials (RFC 7617). */
function credentialsOf(authorization = ""): Credentials | undefined {
  const [, encoded] = /^basic +([A-Za-z0-9+/=_-]+)$/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const decoded = Buffer.from(encoded, "base64");
  const colon = decoded.indexOf(":");
  if (colon === -1) return undefined;
  return { name: decoded.toString("utf8", 0, colon), password: decoded.subarray(colon + 1) };
}

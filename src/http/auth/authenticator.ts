/** Finds out who asks. */
import type { IncomingMessage } from "node:http";
import { RingcacheError } from "../../base/errors.ts";
import { clientAddress } from "../../net/addresses.ts";
import type { User } from "../../users/user.ts";
import type { Credentials, From, Users } from "../../users/users.ts";
import { anybody, type Caller, refused, SignedIn } from "../connection/caller.ts";
import { connectionOf } from "../connection/http-connection.ts";
import type { KnownHosts } from "./browsers.ts";
import { type Tokens, tokenOf } from "./tokens.ts";

/** From another machine, while there are no users. */
const stranger = refused(
  new RingcacheError(
    "PROTECTED",
    "No users are configured, so only local clients are served; set --users, or --insecure to allow unauthenticated access.",
  ),
);

const nobody = refused(
  new RingcacheError("UNAUTHORIZED", "Authentication required: send a user name and password, or a token."),
);

const misled = refused(
  new RingcacheError("FORBIDDEN", "The Host header is not allowed; add the name to --host."),
);

const proxyHeaders = new Set(["forwarded", "x-forwarded-for", "x-real-ip", "via"]);
const proxyHeaderLengths = new Set([...proxyHeaders].map(({ length }) => length));

export interface AuthenticatorOptions {
  /** Undefined: there are none. */
  readonly users: Users | undefined;
  readonly tokens: Tokens;
  /** Without users everybody may do everything, not only who comes from this machine. */
  readonly isInsecure: boolean;
  readonly hosts: KnownHosts;
}

export class Authenticator {
  readonly #options: AuthenticatorOptions;
  readonly #callers = new WeakMap<User, Caller>();

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
  }

  /** How many wrong passwords came. */
  failures = 0;

  get hasUsers(): boolean {
    return this.#options.users !== undefined;
  }

  /** A promise only for a password that wasn't given before; it isn't rejected. */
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
        if (error instanceof RingcacheError) return refused(error);
        throw error;
      },
    );
  }

  /** Throws FORBIDDEN without users, and what `Users.signIn` throws. */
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

  /** Ends the sign-in of the request's token, if it has one. Throws NOT_READY, and what {@link SignOuts.add} throws. */
  async signOut({ headers }: IncomingMessage): Promise<void> {
    const { users, tokens } = this.#options;
    const token = tokenOf(headers);
    const signIn = users && token !== undefined ? tokens.signInOf(token, users) : undefined;
    if (signIn !== undefined) await users!.signOuts.add(signIn);
  }

  /** Whoever is let in for the place that they ask from must have meant to ask here. */
  #withoutUsers(req: IncomingMessage): Caller {
    const { isInsecure, hosts } = this.#options;
    const connection = connectionOf(req.socket);
    if (!isInsecure && (!connection.isLocal || isPassedOn(req))) return stranger;
    // Nearly always the same as in the request before.
    const host = hostOf(req);
    if (host === connection.knownHost) return anybody;
    // Over TLS the certificate has shown that the name is this node's.
    if (host !== undefined && !("encrypted" in req.socket) && !hosts.has(host)) return misled;
    connection.knownHost = host;
    return anybody;
  }

  #byToken({ headers }: IncomingMessage, users: Users): Caller {
    const token = tokenOf(headers);
    if (token === undefined) return nobody;
    try {
      const signIn = this.#options.tokens.signInOf(token, users);
      if (signIn === undefined || users.signOuts.has(signIn)) return nobody;
      return new SignedIn(users.find(signIn.user)!, signIn);
    } catch (error) {
      if (error instanceof RingcacheError) return refused(error);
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

/** A proxy has sent it for somebody else, who may be anywhere. */
function isPassedOn({ rawHeaders }: IncomingMessage): boolean {
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]!;
    if (proxyHeaderLengths.has(name.length) && proxyHeaders.has(name.toLowerCase())) return true;
  }
  return false;
}

/** Without having Node make an object of all headers. */
function hostOf({ rawHeaders }: IncomingMessage): string | undefined {
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]!;
    if (name.length === 4 && name.toLowerCase() === "host") return rawHeaders[i + 1];
  }
  return undefined;
}

function fromOf({ socket }: IncomingMessage): From {
  return { door: "http", address: clientAddress(socket), isGone: () => socket.destroyed };
}

/** Of HTTP's Basic scheme (RFC 7617). */
function credentialsOf(authorization = ""): Credentials | undefined {
  const [, encoded] = /^basic +([A-Za-z0-9+/=_-]+)$/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const decoded = Buffer.from(encoded, "base64");
  const colon = decoded.indexOf(":");
  if (colon === -1) return undefined;
  return { name: decoded.toString("utf8", 0, colon), password: decoded.subarray(colon + 1) };
}

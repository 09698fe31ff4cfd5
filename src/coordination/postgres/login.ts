/** Supplies the password of one login, and refuses the authentication methods that `pg` would wrongly accept. */
import type { EventEmitter } from "node:events";
import type { TLSSocket } from "node:tls";
import { isLoopback } from "../../net/addresses.ts";
import { LoginError } from "./errors.ts";
import { readPassword } from "./libpq-files.ts";
import type { AuthMethod } from "./security-settings.ts";
import { isUnixSocket, type PostgresTarget, type ServerAddress } from "./url.ts";

export function unsupportedMethod(): LoginError {
  return new LoginError(
    "the server asks for GSSAPI, SSPI or OAuth, which ringcache doesn't support; allow a password or a certificate in pg_hba.conf",
  );
}

/** The connection's outermost stream: a TCP or Unix socket, or its TLS layer. */
type Stream = Partial<Pick<TLSSocket, "encrypted" | "authorized" | "remoteAddress">>;

export class Login {
  readonly #target: PostgresTarget;
  readonly #server: ServerAddress;
  /** The method that the server has asked for. */
  #method: AuthMethod = "none";
  #isChannelBound = false;
  #isServerVerified = false;

  constructor(target: PostgresTarget, server: ServerAddress) {
    this.#target = target;
    this.#server = server;
  }

  /** Must be called before `pg` listens to `messages`, so that `abort` precedes its answer to a forbidden request. */
  follow(
    messages: EventEmitter & { readonly stream: object },
    mayBind: boolean,
    abort: (error: LoginError) => void,
  ): void {
    const requested = (method: AuthMethod, isChannelBound = false): void => {
      this.#method = method;
      this.#isChannelBound = isChannelBound;
      this.#isServerVerified = false;
      const error =
        this.#violationBy(method, isChannelBound) ??
        (method === "password" ? this.#exposureOn(messages.stream) : undefined);
      if (error !== undefined) abort(error);
    };
    messages.on("authenticationCleartextPassword", () => requested("password"));
    messages.on("authenticationMD5Password", () => requested("md5"));
    messages.on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => {
      if (!mechanisms.some((name) => name.startsWith("SCRAM-"))) abort(unsupportedMethod());
      else requested("scram-sha-256", mayBind && mechanisms.includes("SCRAM-SHA-256-PLUS"));
    });
    // `pg` fails the login if the signature in this message is wrong.
    messages.on("authenticationSASLFinal", () => {
      this.#isServerVerified = true;
    });
  }

  /** Throws LoginError. */
  password(): string {
    const { password, passwordFile, database, user } = this.#target;
    const inFile = (host: string): string =>
      readPassword(passwordFile, [host, String(this.#server.port), database, user]);
    // libpq looks its default socket up as `localhost`. That folder depends on the build.
    const isUsualSocket = isUnixSocket(this.#server) && /^(\/var)?\/run\/postgresql$/.test(this.#server.host);
    const found = password || inFile(isUsualSocket ? "localhost" : this.#server.host);
    if (found !== "") return found;
    throw new LoginError(
      `the server requires a password, but the URL has none, nor has ${passwordFile}, which is read only with mode 0600`,
    );
  }

  /** To be called when the server has accepted the login. Throws LoginError if it skipped a required step. */
  requireComplete(): void {
    const isCutShort = this.#method === "scram-sha-256" && !this.#isServerVerified;
    const error = isCutShort
      ? this.#violationBy("none", false)
      : this.#violationBy(this.#method, this.#isChannelBound);
    if (error !== undefined) throw error;
  }

  /** Any server can ask for the plain password, and an impostor can also pretend to have no TLS. */
  #exposureOn({ encrypted, authorized, remoteAddress = "" }: Stream): LoginError | undefined {
    const asks = "the server asks for the plain password";
    if (encrypted) {
      if (authorized) return undefined;
      return new LoginError(
        `${asks}, but its certificate isn't trusted; set sslrootcert in the URL, or use scram-sha-256 in pg_hba.conf`,
      );
    }
    const isLocal = isUnixSocket(this.#server) || isLoopback(remoteAddress);
    if (isLocal || this.#target.tls.mode === "disable") return undefined;
    return new LoginError(`${asks} without TLS; use TLS or scram-sha-256, or set sslmode=disable in the URL`);
  }

  #violationBy(method: AuthMethod, isChannelBound: boolean): LoginError | undefined {
    const { authMethods, tls } = this.#target;
    if (!authMethods.includes(method))
      return new LoginError(
        `the server's authentication method is "${method}", which require_auth doesn't allow`,
      );
    if (isChannelBound || tls.channelBinding !== "require") return undefined;
    return new LoginError(
      "channel_binding=require needs TLS and SCRAM authentication, which the server didn't offer",
    );
  }
}

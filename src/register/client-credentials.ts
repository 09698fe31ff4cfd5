/** Chooses the password and TLS settings for ringcache's connections from those of the application's clients. */
import type { ConnectionOptions } from "node:tls";
import { messageOf } from "../base/errors.ts";
import type { ClientTls, Credentials } from "../coordination/postgres/credentials.ts";
import { LoginError } from "../coordination/postgres/errors.ts";
import { isStronger, type SslMode } from "../coordination/postgres/security-settings.ts";
import type { PostgresTarget } from "../coordination/postgres/url.ts";
import type { ClientSettings } from "./seen-clients.ts";

/** The source of a `checkServerIdentity` that accepts every name, such as the one that `pg` uses for `verify-ca`. */
const emptyFunction = /^(function)?\s*\w*\s*\([\w\s,]*\)\s*(=>\s*)?(\{\s*\}|undefined|null|void 0)$/;

export class ClientCredentials {
  readonly #target: PostgresTarget;
  /** The latest client with the URL's server, database and role. One that has logged in takes precedence. */
  #own: ClientSettings | undefined;
  #hasLoggedIn = false;
  /** The strongest TLS of any client of the server. */
  #strongest: ClientTls | undefined;

  constructor(target: PostgresTarget) {
    this.#target = target;
  }

  /** Returns whether connections with the earlier credentials may have weaker TLS than this client. */
  add(client: ClientSettings, hasLoggedIn: boolean): boolean {
    const { database, user } = this.#target;
    if (!isOfServer(client, this.#target)) return false;
    if (client.database === database && client.user === user && (hasLoggedIn || !this.#hasLoggedIn)) {
      this.#own = client;
      this.#hasLoggedIn = hasLoggedIn;
    }
    const tls = tlsOf(client);
    const isStrongest = isStronger(modeOf(tls), modeOf(this.#strongest));
    if (isStrongest) this.#strongest = tls;
    return isStrongest;
  }

  /** Throws LoginError. */
  async current(): Promise<Credentials> {
    const password = this.#own && (await passwordOf(this.#own));
    if (this.#own?.hasOwnStream === true)
      throw new LoginError(
        "ringcache can't use the client's own stream. Set RINGCACHE_DATABASE_URL to a URL that works without it",
      );
    const own = this.#own && tlsOf(this.#own);
    const strongest = this.#strongest;
    if (!isStronger(modeOf(strongest), modeOf(own))) return { password, tls: own };
    // The client certificate must remain that of the URL's role.
    const { cert, key, pfx, passphrase } = (own ?? strongest!).options;
    const options = { ...strongest!.options, cert, key, pfx, passphrase };
    return { password, tls: { ...strongest!, options } };
  }
}

export function isOfServer(client: ClientSettings, { servers }: PostgresTarget): boolean {
  const nameOf = (host: string): string =>
    host
      .toLowerCase()
      .replace(/^\[|[\]/]$/g, "")
      .replace(/^(127\.0\.0\.1|::1)$/, "localhost");
  return servers.some(({ host, port }) => port === client.port && nameOf(host) === nameOf(client.host));
}

async function passwordOf({ password, connectionParameters }: ClientSettings): Promise<string | undefined> {
  try {
    const value = typeof password === "function" ? await password(connectionParameters) : password;
    return typeof value === "string" ? value : undefined;
  } catch (error) {
    throw new LoginError(`the client's password function has failed: ${messageOf(error)}`);
  }
}

function modeOf(tls: ClientTls | undefined): SslMode {
  return tls?.mode ?? "disable";
}

function tlsOf({ ssl, sslNegotiation, enableChannelBinding }: ClientSettings): ClientTls | undefined {
  if (!ssl) return undefined;
  const given: ConnectionOptions = typeof ssl === "object" ? ssl : {};
  // `pg` makes the key non-enumerable.
  const { rejectUnauthorized, checkServerIdentity, key, ...options } = given;
  const verifies = (rejectUnauthorized ?? process.env.NODE_TLS_REJECT_UNAUTHORIZED !== "0") !== false;
  const checksName = verifies && !emptyFunction.test(String(checkServerIdentity));
  return {
    mode: checksName ? "verify-full" : verifies ? "verify-ca" : "require",
    options: { ...options, key, ...(checksName && checkServerIdentity && { checkServerIdentity }) },
    isDirect: sslNegotiation === "direct",
    bindsChannel: enableChannelBinding === true,
  };
}

/**
 * Protects against CSRF and DNS rebinding. A foreign web page can make its visitor's browser send requests to
 * nodes that only the visitor can reach. If the page's host name is then re-pointed at a node, it can also
 * read the responses. The `Origin`, `Sec-Fetch-Site` and `Host` headers reveal both attacks.
 */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { RingcacheError } from "../../base/errors.ts";
import { machineName } from "../../base/machine.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { isMemberOrigin } from "./origins.ts";

const samePage = new Set(["same-origin", "none"]);

/**
 * Throws FORBIDDEN for a cross-origin request, unless it comes from a member's dashboard. Call it for every
 * request that changes state. `acceptsHost` tells whether a page with that host name is safe from DNS rebinding.
 */
export function refuseCrossOrigin(
  service: CacheService,
  req: IncomingMessage,
  acceptsHost: (host: string) => boolean,
): void {
  const { origin, host, "sec-fetch-site": site } = req.headers;
  const header = origin !== undefined ? "origin" : site !== undefined ? "sec-fetch-site" : undefined;
  if (header === undefined) return;
  if (origin === undefined ? samePage.has(String(site)) : site === "same-origin") return;
  const pageHost = /^https?:\/\/(.+)/.exec(origin ?? "")?.[1];
  if (pageHost !== undefined) {
    if (pageHost === host) return;
    // A proxy may have replaced `Host`, and browsers send `Sec-Fetch-Site` only to HTTPS and localhost. A custom header
    // also proves the same origin, because other origins need a preflight, which no route grants.
    if (site === undefined && req.headers["x-requested-with"] === "ringcache") {
      if (acceptsHost(pageHost)) return;
      throw new RingcacheError("FORBIDDEN", "The page's host name is not allowed; add the name to --host.");
    }
    if (isMemberOrigin(service, req)) return;
  }
  throw new RingcacheError(
    "FORBIDDEN",
    `Cross-origin writes are not allowed; the request has the header "${header}".`,
  );
}

export class KnownHosts {
  readonly #service: CacheService;
  readonly #names: ReadonlySet<string>;
  readonly #isInsecure: boolean;

  /**
   * `names` are additional allowed host names. With `isInsecure`, clients on the network may also use private
   * names such as `*.svc`.
   */
  constructor(service: CacheService, names: readonly string[], isInsecure: boolean) {
    this.#service = service;
    this.#names = new Set([machineName(), ...names].map((name) => name.toLowerCase()));
    this.#isInsecure = isInsecure;
  }

  /** Whether the `Host` header is a name that a foreign web page can't have. */
  has(host: string): boolean {
    const name = nameOf(host);
    // An IP address can't be rebound, and public names contain a dot.
    if (isIP(name) !== 0 || !name.includes(".") || name.endsWith(".localhost")) return true;
    if (this.#isInsecure && /\.(svc|local|internal)$/.test(name)) return true;
    return this.#names.has(name) || this.#names.has("*") || this.#isMember(name);
  }

  #isMember(name: string): boolean {
    try {
      return [...this.#service.httpAddresses()].some((address) => nameOf(address) === name);
    } catch {
      // This node has not joined yet.
      return false;
    }
  }
}

/** Strips the port, IPv6 brackets and the trailing dot of a fully qualified name. */
function nameOf(host: string): string {
  return host
    .toLowerCase()
    .replace(/:\d*$/, "")
    .replace(/^\[(.*)\]$/, "$1")
    .replace(/\.$/, "");
}

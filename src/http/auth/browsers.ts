/**
 * What a web page from elsewhere could have its visitor's browser do: it can send requests to nodes that only the visitor reaches, and if its name leads to a node from one moment to the
 * next (DNS rebinding), it can read the answers, too. A browser says in each request which page asks and which name it took.
 */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { RingcacheError } from "../../base/errors.ts";
import { machineName } from "../../base/machine.ts";
import type { CacheService } from "../../cache/cache-service.ts";
import { isMemberOrigin } from "./origins.ts";

const samePage = new Set(["same-origin", "none"]);

/** Throws FORBIDDEN if a page of another origin asks. To be called for whatever changes something. */
export function refuseForeignPage(door: CacheService, req: IncomingMessage): void {
  const { origin, host, "sec-fetch-site": site } = req.headers;
  const header = origin !== undefined ? "origin" : site !== undefined ? "sec-fetch-site" : undefined;
  if (header === undefined) return;
  const isOwn =
    origin === undefined
      ? samePage.has(String(site))
      : origin.replace(/^https?:\/\//, "") === host || isMemberOrigin(door, req);
  if (isOwn) return;
  throw new RingcacheError(
    "FORBIDDEN",
    `Cross-origin writes are not allowed; the request has the header "${header}".`,
  );
}

export class KnownHosts {
  readonly #door: CacheService;
  readonly #names: ReadonlySet<string>;
  readonly #isInsecure: boolean;

  /** `names`: further ones. `isInsecure`: others of the network may be clients, by names that only it knows. */
  constructor(door: CacheService, names: readonly string[], isInsecure: boolean) {
    this.#door = door;
    this.#names = new Set([machineName(), ...names].map((name) => name.toLowerCase()));
    this.#isInsecure = isInsecure;
  }

  /** Whether no page from elsewhere can have that name. `host`: of the request's header. */
  has(host: string): boolean {
    const name = nameOf(host);
    // An address is nobody's to point elsewhere, and public names have a dot.
    if (isIP(name) !== 0 || !name.includes(".") || name.endsWith(".localhost")) return true;
    if (this.#isInsecure && /\.(svc|local|internal)$/.test(name)) return true;
    return this.#names.has(name) || this.#names.has("*") || this.#isMember(name);
  }

  #isMember(name: string): boolean {
    try {
      return [...this.#door.httpAddresses()].some((address) => nameOf(address) === name);
    } catch {
      // This node has yet to join.
      return false;
    }
  }
}

/** Without port, brackets and the dot that a full name may end with. */
function nameOf(host: string): string {
  return host
    .toLowerCase()
    .replace(/:\d*$/, "")
    .replace(/^\[(.*)\]$/, "$1")
    .replace(/\.$/, "");
}

/** Parses NATS URLs into connection settings and a location that is safe to display. */
import { RingcacheError } from "../../base/errors.ts";
import { withHost } from "../../input/url.ts";

export interface NatsServers {
  /** `host:port`, or `tls://host:port`. */
  readonly servers: string[];
  /** For messages: no credentials. */
  readonly location: string;
  readonly tls: boolean;
  readonly user?: string;
  readonly password?: string;
  readonly token?: string;
}

/**
 * Parses one or more comma-separated URLs: `nats://` (or no scheme) or `tls://`, with default port 4222. The
 * client uses the same credentials for all servers, so the first `user:password@` or `token@` applies.
 */
export function parseNatsUrls(text: string): NatsServers {
  const urls = text
    .split(",")
    .map((part) => withHost(part.trim()))
    .filter((part) => part !== "")
    .map(parseOne);
  if (urls.length === 0) throw new RingcacheError("OPTION_INVALID", "No NATS URL was given.");
  const servers = urls.map((url) => `${url.hostname}:${url.port || "4222"}`);
  const location = urls.map((url, index) => `${url.protocol}//${servers[index]}`).join(",");
  const tls = urls.some((url) => url.protocol === "tls:");
  const signed = urls.find((url) => url.username !== "");
  if (signed === undefined) return { servers, location, tls };
  const user = decode(signed.username);
  if (signed.password === "") return { servers, location, tls, token: user };
  return { servers, location, tls, user, password: decode(signed.password) };
}

function parseOne(part: string, index: number, { length: count }: readonly string[]): URL {
  let url: URL | undefined;
  try {
    url = new URL(part.includes("://") ? part : `nats://${part}`);
  } catch {
    // Reported below, together with URLs that parse but aren't NATS URLs.
  }
  if (url === undefined || url.hostname === "" || (url.protocol !== "nats:" && url.protocol !== "tls:")) {
    // The message doesn't quote the URL, because any part of it may belong to a password.
    const which = count === 1 ? "This" : `URL ${index + 1} of ${count}`;
    throw new RingcacheError("OPTION_INVALID", `${which} is not a NATS URL such as nats://127.0.0.1:4222.`);
  }
  return url;
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** The host of `host:port`, without the brackets of an IPv6 address. */
export function hostOf(server: string): string {
  return server.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
}

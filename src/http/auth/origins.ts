/**
 * Which pages may read the cluster's state across origins: those that come from a node that is, or was, a member. The dashboard of one
 * node goes on through another one when its own has died. No other page gets anything.
 */
import type { IncomingMessage } from "node:http";
import type { CacheService } from "../../cache/cache-service.ts";

export type OriginHeaders = Readonly<Record<string, string>>;

const none: OriginHeaders = { Vary: "Origin" };

export function originHeaders(door: CacheService, req: IncomingMessage): OriginHeaders {
  const { origin } = req.headers;
  if (origin === undefined || !isMemberOrigin(door, req)) return none;
  // With the cookie of who has signed in: nodes that differ in their ports only share it.
  return {
    Vary: "Origin",
    "Access-Control-Allow-Origin": origin,
    "Access-Control-Allow-Credentials": "true",
  };
}

/** Whether the page that asks came from a node that is, or was, a member. Throws NOT_READY. */
export function isMemberOrigin(
  door: CacheService,
  { headers: { origin = "" }, socket }: IncomingMessage,
): boolean {
  // The page of a node that speaks TLS came by TLS.
  const [scheme, port] = "encrypted" in socket ? ["https://", 443] : ["http://", 80];
  const asked = hostOf(origin, scheme, port);
  return [...door.httpAddresses()].some((address) => normal(address, port) === asked);
}

function hostOf(origin: string, scheme: string, port: number): string | undefined {
  return origin.startsWith(scheme) ? normal(origin.slice(scheme.length), port) : undefined;
}

/** The ways to say "this machine" are one. */
function normal(address: string, port: number): string {
  const name = address
    .toLowerCase()
    .replace(/^(localhost|127\.0\.0\.1|\[::1\]|0\.0\.0\.0)(?=:|$)/, "localhost");
  return /:\d+$/.test(name) ? name : `${name}:${port}`;
}

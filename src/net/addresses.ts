/** Classifies and formats network addresses. */
import { BlockList } from "node:net";

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** The remote end of a connection. Node's `Socket` satisfies it. */
export interface Ends {
  readonly remoteAddress?: string | undefined;
}

const loopback = new BlockList();
loopback.addSubnet("127.0.0.0", 8, "ipv4");
loopback.addAddress("::1", "ipv6");

/** Also accepts IPv4-mapped IPv6 addresses such as `::ffff:127.0.0.1`. */
export function isLoopback(address: string): boolean {
  if (address === "") return false;
  return loopback.check(address, address.includes(":") ? "ipv6" : "ipv4");
}

/**
 * Whether a client is on this machine. Without users, a server accepts only such clients, like Redis in
 * protected mode. Only loopback addresses count, because with container port forwarding, remote clients may
 * appear to come from the container's own address.
 */
export function isLocalClient({ remoteAddress = "" }: Ends): boolean {
  return isLoopback(remoteAddress);
}

/** Whether a listener on this host is reachable from other machines. An empty host means all addresses. */
export function isExposed(host: string): boolean {
  return host !== "localhost" && !isLoopback(host);
}

/** `host:port`, with brackets around an IPv6 address. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Strips the prefix from an IPv4-mapped address such as `::ffff:192.0.2.7`. */
export function plainAddress(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, "");
}

/** One end of a connection as `host:port`, or `?:0` after it has closed. */
export function formatEnd(host: string | undefined, port = 0): string {
  return host === undefined ? "?:0" : formatAddress({ host: plainAddress(host), port });
}

/** The client's IP address; empty after it has disconnected. */
export function clientAddress({ remoteAddress = "" }: Ends): string {
  return plainAddress(remoteAddress);
}

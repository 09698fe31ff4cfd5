/** Addresses of the network: which of them are this machine's own, and how people write them. */
import { BlockList } from "node:net";

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Of a connection. Node's `Socket` fits. */
export interface Ends {
  readonly remoteAddress?: string | undefined;
}

const loopback = new BlockList();
loopback.addSubnet("127.0.0.0", 8, "ipv4");
loopback.addAddress("::1", "ipv6");

/** Also of IPv4 addresses as a socket for both families shows them: `::ffff:127.0.0.1`. */
export function isLoopback(address: string): boolean {
  if (address === "") return false;
  return loopback.check(address, address.includes(":") ? "ipv6" : "ipv4");
}

/**
 * Whether a client comes from this very machine. Without users a door serves nobody else, as Redis in its protected mode. Only loopback addresses
 * count: where a container's port is passed on, everybody may come from the container's own address.
 */
export function isOfThisMachine({ remoteAddress = "" }: Ends): boolean {
  return isLoopback(remoteAddress);
}

/** Whether who listens there can be reached from elsewhere. Empty: every address. */
export function isExposed(host: string): boolean {
  return host !== "localhost" && !isLoopback(host);
}

/** `host:port`, with brackets around an IPv6 address. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** An IPv4 address without what a socket for both families puts before it: `::ffff:192.0.2.7`. */
export function plainAddress(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, "");
}

/** One end of a connection as `host:port`; `?:0` once it has gone. */
export function formatEnd(host: string | undefined, port = 0): string {
  return host === undefined ? "?:0" : formatAddress({ host: plainAddress(host), port });
}

/** Where a client is; empty once it has gone. */
export function clientAddress({ remoteAddress = "" }: Ends): string {
  return plainAddress(remoteAddress);
}

/** Where a node tells the others to reach it, and where it listens for them. */
import { isIPv6 } from "node:net";
import type { NetworkInterfaceInfo } from "node:os";
import { RingcacheError } from "../base/errors.ts";
import { formatAddress, isExposed, plainAddress } from "../net/addresses.ts";
import type { PeerAddress } from "../peers/messages.ts";
import type { Peers } from "../peers/peers.ts";
import type { Log } from "../telemetry/log.ts";

export type Interfaces = Readonly<Record<string, readonly NetworkInterfaceInfo[] | undefined>>;

export interface Hosts {
  /** Empty: to be chosen. */
  readonly advertiseHost: string;
  readonly peerHost: string;
}

const probeTimeoutMs = 1_000;

/**
 * Fills in what isn't given. Advertised: the host that is listened on if that is one address; else the address by which this
 * machine reaches the store, asked of `towardsStore`, as the others reach that too. Throws OPTION_INVALID if no other machine
 * could use it.
 */
export async function chooseHosts(
  given: Hosts,
  towardsStore: () => Promise<string>,
  interfaces: Interfaces,
): Promise<Hosts> {
  const chosen = given.advertiseHost || (isSpecific(given.peerHost) ? given.peerHost : "");
  const advertiseHost = chosen || withoutZone(await towardsStore(), interfaces);
  return { advertiseHost, peerHost: given.peerHost || choosePeerHost(advertiseHost) };
}

/**
 * Throws PORT_UNUSABLE if the advertised address refuses connections or is another node's: the others would take this
 * node for dead. An address that only others can reach answers nothing here, and is let pass with a warning.
 */
export async function requireReachable(peers: Peers, self: PeerAddress, log: Log): Promise<void> {
  const answer = await peers.probe(self, probeTimeoutMs);
  const where = formatAddress(self);
  if (answer === "refused" || answer === "replaced") {
    const why = answer === "refused" ? "connection refused" : "another node answers there";
    throw new RingcacheError("PORT_UNUSABLE", `the advertised address ${where} isn't this node's: ${why}`);
  }
  if (answer === "silent") {
    log.warn(
      { event: "advertised-silent", address: where },
      `this node can't reach its own advertised address ${where}`,
    );
  }
}

export function isSpecific(host: string): boolean {
  return host !== "" && host !== "0.0.0.0" && host !== "::";
}

/**
 * A link-local address of IPv6 means something only together with a network interface of the machine that uses it. So another
 * one of the same interface takes its place.
 */
function withoutZone(address: string, interfaces: Interfaces): string {
  const [host = ""] = plainAddress(address).split("%");
  if (!isLinkLocal(host)) return host;
  const own = Object.values(interfaces).find((list) => list?.some((info) => info.address === host)) ?? [];
  const others = own.filter((info) => !isLinkLocal(info.address));
  const other = others.find(({ family }) => family === "IPv6") ?? others[0];
  if (other !== undefined) return other.address;
  throw new RingcacheError(
    "OPTION_INVALID",
    `this machine reaches the coordination store from the link-local address ${address}, which other nodes can't use: set --advertise`,
  );
}

function isLinkLocal(host: string): boolean {
  return /^fe[89ab]/i.test(host) && isIPv6(host);
}

/** A port that is only ever reached over loopback isn't opened to the network. */
function choosePeerHost(advertiseHost: string): string {
  if (!isExposed(advertiseHost)) return advertiseHost;
  return advertiseHost.includes(":") ? "::" : "0.0.0.0";
}

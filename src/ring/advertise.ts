/** Chooses and checks a node's advertised address and its bind address for peer links. */
import { isIPv6 } from "node:net";
import type { NetworkInterfaceInfo } from "node:os";
import { RingcacheError } from "../base/errors.ts";
import { resolvesOnlyToIPv6 } from "../base/machine.ts";
import type { StoreRoute } from "../coordination/coordination.ts";
import { formatAddress, isExposed, plainAddress } from "../net/addresses.ts";
import type { PeerAddress } from "../peers/messages.ts";
import type { Peers } from "../peers/peers.ts";
import type { Log } from "../telemetry/log.ts";

export type Interfaces = Readonly<Record<string, readonly NetworkInterfaceInfo[] | undefined>>;

export interface Hosts {
  /** An empty host is chosen automatically. */
  readonly advertiseHost: string;
  readonly peerHost: string;
  /** The store is reached over loopback, but `advertiseHost` was chosen because it is on another machine. */
  readonly isBehindProxy?: true;
}

const probeTimeoutMs = 1_000;
/** Interfaces that lead only to this machine's containers and virtual machines. */
const hostOnlyInterface =
  /^(docker|br-[0-9a-f]{12}|podman|cni|veth|virbr|lx[cd]br|incusbr|vboxnet|vmnet|bridge\d{3})/i;

/**
 * Chooses the hosts that aren't configured. The advertised host defaults to the bind address, unless that is
 * a wildcard. Otherwise it is the local address of the connection to the coordination store (`localHostForStore`),
 * since the other nodes reach that network too. If that is loopback, `route` may reveal a proxy to another
 * machine. Throws OPTION_INVALID if no other machine could use it.
 */
export async function chooseHosts(
  given: Hosts,
  localHostForStore: () => Promise<string>,
  interfaces: Interfaces,
  route?: () => Promise<StoreRoute>,
): Promise<Hosts> {
  const chosen = given.advertiseHost || (isSpecific(given.peerHost) ? given.peerHost : "");
  const advertiseHost = chosen || replaceLinkLocal(await localHostForStore(), interfaces);
  const hostsOf = async (host: string): Promise<Hosts> => ({
    advertiseHost: host,
    peerHost: given.peerHost || (await choosePeerHost(host)),
  });
  if (chosen !== "" || isExposed(advertiseHost) || route === undefined) return hostsOf(advertiseHost);
  const outward = hostBehindProxy(await route(), interfaces);
  return outward === undefined
    ? hostsOf(advertiseHost)
    : { ...(await hostsOf(outward)), isBehindProxy: true };
}

/**
 * This machine's address, if the store is on another machine and the choice is unambiguous. A foreign server address
 * alone proves nothing, because a local container with a published port has one too.
 */
function hostBehindProxy(route: StoreRoute, interfaces: Interfaces): string | undefined {
  const usable = Object.entries(interfaces)
    .flatMap(([name, list = []]) => (hostOnlyInterface.test(name) ? [] : list))
    .filter(({ address, internal }) => !internal && !isLinkLocal(address) && !address.startsWith("169.254."))
    .map(({ address }) => address);
  const client = plainAddress(route.clientHost);
  if (usable.includes(plainAddress(route.serverHost))) return undefined;
  if (usable.includes(client)) return client;
  const ipv4 = usable.filter((address) => !isIPv6(address));
  const candidates = ipv4.length > 0 ? ipv4 : usable;
  return route.isHosted && candidates.length === 1 ? candidates[0] : undefined;
}

/**
 * Throws PORT_UNUSABLE if the advertised address refuses connections or belongs to another node, because the
 * members would consider this node dead. A timeout only logs a warning, since the address may be reachable
 * only from other machines.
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
 * An IPv6 link-local address is only meaningful together with a local network interface, so it is replaced
 * with another address of the same interface.
 */
function replaceLinkLocal(address: string, interfaces: Interfaces): string {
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

/** Chooses the bind address. A port that is advertised only on loopback isn't opened to the network. */
async function choosePeerHost(advertiseHost: string): Promise<string> {
  if (!isExposed(advertiseHost)) return advertiseHost;
  return (await resolvesOnlyToIPv6(advertiseHost)) ? "::" : "0.0.0.0";
}

/** The two-way check: one node connects to another's advertised address, and has it connect back. */
import { isError, messageOf, RingcacheError } from "../../base/errors.ts";
import { formatAddress } from "../../net/addresses.ts";
import type { PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";

/** Timeout of a two-way check, which covers the connections in both directions. */
const checkTimeoutMs = 3_000;
const dialBackTimeoutMs = 1_500;

/** Starts the reason of a check that timed out on an accepted connection. */
const slowPrefix = "the connectivity check timed out";

const probeDescriptions = {
  refused: "connection refused",
  replaced: "another node answers there",
  silent: "no answer",
  rejected: "no answer",
} as const;

export interface ConnectivityOptions {
  readonly peers: Pick<Peers, "handle" | "requestPromise" | "identify" | "isUp" | "isConnected">;
  /** The command-line flags that select this cluster, for the commands that messages suggest. */
  readonly clusterFlags: string;
  self(): PeerAddress;
}

export class Connectivity {
  readonly #options: ConnectivityOptions;

  constructor(options: ConnectivityOptions) {
    this.#options = options;
    const { peers } = options;
    peers.handle(PeerKind.dialBack, (request) => {
      const member = decode(request.payload);
      // An open link is the same proof, and a slow node may never finish a new handshake in time.
      if (peers.isUp(member)) return request.reply(Buffer.from("alive"));
      void peers.identify(member, dialBackTimeoutMs).then((found) => request.reply(Buffer.from(found)));
    });
    peers.handle(PeerKind.meet, (request) => {
      void this.check(decode(request.payload)).then((why) => request.reply(Buffer.from(why)));
    });
  }

  /**
   * Checks the newcomer from this node. Returns an empty string on success, and otherwise the reason without a final
   * period.
   */
  async check(newcomer: PeerAddress): Promise<string> {
    const { peers, self } = this.#options;
    const own = self();
    let found: string;
    try {
      found = String(await peers.requestPromise(newcomer, PeerKind.dialBack, encode(own), checkTimeoutMs));
    } catch (error) {
      if (this.#timedOut(newcomer, error)) return slowReason(newcomer);
      return `${own.id} ${messageOf(error)}. ${this.advice(newcomer, own, isTrustError(error))}`;
    }
    if (found === "alive") return "";
    if (found === "unresponsive") return slowReason(own);
    const what = probeDescriptions[found as keyof typeof probeDescriptions] ?? found;
    return `it can't reach ${own.id} at ${formatAddress(own)}: ${what}. ${this.advice(newcomer, own)}`;
  }

  /** Has `observer` run {@link check}. Rejects if the observer is unreachable. */
  async checkFrom(observer: PeerAddress, newcomer: PeerAddress): Promise<string> {
    const { peers, self } = this.#options;
    if (observer.incarnation === self().incarnation) return await this.check(newcomer);
    const timeoutMs = checkTimeoutMs + dialBackTimeoutMs;
    try {
      return String(await peers.requestPromise(observer, PeerKind.meet, encode(newcomer), timeoutMs));
    } catch (error) {
      if (this.#timedOut(observer, error)) return slowReason(observer);
      throw error;
    }
  }

  #timedOut(peer: PeerAddress, error: unknown): boolean {
    const code = error instanceof RingcacheError ? error.code : "";
    return (
      (code === "DEADLINE_EXCEEDED" || code === "PEER_UNREACHABLE") && this.#options.peers.isConnected(peer)
    );
  }

  /** Advises the operator on a failed check, without a final period. Names both nodes, as either may be at fault. */
  advice(newcomer: PeerAddress, member: PeerAddress, isUntrusted = false): string {
    const suspects = isUntrusted
      ? "secrets and certificates"
      : "--advertise addresses and the firewalls between them";
    return (
      `Either node may be the wrong one: ${newcomer.id} at ${formatAddress(newcomer)}, or the member ${member.id} at ${formatAddress(member)}. Check their ${suspects}. ` +
      `If ${member.id} doesn't belong in this cluster, run \`ringcache remove ${member.id} ${this.#options.clusterFlags}\``
    );
  }
}

/** The result of a check in which `node` accepted the connection, but didn't answer in time. */
export function slowReason(node: PeerAddress): string {
  return (
    `${slowPrefix}: ${node.id} at ${formatAddress(node)} accepts connections, but doesn't answer in time. ` +
    "Check the load and the CPU limits of both nodes, and that no other program listens there"
  );
}

/** Whether a check failed only because a node is slow, which says nothing against its address. */
export function isSlow(reason: string): boolean {
  return reason.startsWith(slowPrefix);
}

/** Whether a connection reached the right address, but failed because the secrets or certificates differ. */
function isTrustError(error: unknown): boolean {
  const cause = isError(error) ? error.cause : undefined;
  return cause instanceof RingcacheError && cause.code === "PEER_UNTRUSTED";
}

function encode({ id, incarnation, host, port, about }: PeerAddress): Uint8Array {
  return Buffer.from(JSON.stringify({ id, incarnation, host, port, about }));
}

function decode(payload: Buffer): PeerAddress {
  return JSON.parse(payload.toString("utf8")) as PeerAddress;
}

/** Chooses and enforces each link's protection from the settings of both ends, so that it can't be downgraded. */
import { RingcacheError } from "../base/errors.ts";
import { type About, type LinkProtection, linkProtections } from "../config/release.ts";
import type { PeerAddress, PeerIdentity } from "./messages.ts";
import type { ByteStream } from "./transport.ts";

/** The advertised details of a node that affect link protection. */
export type PeerDescription = Pick<PeerAddress, "host"> & { readonly about?: About };

/**
 * Plaintext if either node supports nothing else. Otherwise the mode that both want or, if they differ, the
 * secret, which all nodes have.
 */
function between(ours: LinkProtection | undefined, theirs: LinkProtection | undefined): LinkProtection {
  if (ours === undefined || theirs === undefined) return "plain";
  if (ours === theirs) return ours;
  return "secret";
}

/** Information about peers, provided by the ring. */
export interface Directory {
  /** Returns undefined if nothing is known about the node yet. */
  find(id: string): PeerDescription | undefined;
  /** Whether all other members have certificates. */
  isCertified(): boolean;
}

export class Protections {
  /** This node's configured protection; undefined if it supports only plaintext links. */
  readonly #own: LinkProtection | undefined;
  directory: Directory = { find: () => undefined, isCertified: () => false };

  constructor(own: LinkProtection | undefined) {
    this.#own = own;
  }

  /** The protection to use when dialing `peer`. */
  towards({ id, about }: PeerAddress): LinkProtection {
    if (this.#isStrict) return "certificate";
    return this.#with(about === undefined ? this.directory.find(id) : { about });
  }

  /**
   * Throws FRAME_INVALID if the connection is less protected than required for this peer, or if the
   * certificate doesn't name the peer.
   */
  check({ id }: PeerIdentity, stream: ByteStream): void {
    const known = this.directory.find(id);
    const wanted = this.#isStrict ? "certificate" : this.#with(known);
    const found = stream.protection ?? "plain";
    if (linkProtections.indexOf(found) < linkProtections.indexOf(wanted)) {
      throw new RingcacheError(
        "FRAME_INVALID",
        `a link with ${id} has to be ${wanted}, and this one is ${found}`,
      );
    }
    const names = known === undefined || known.host === "" ? [id] : [id, known.host];
    if (found === "certificate" && stream.isCertifiedAs?.(names) !== true) {
      throw new RingcacheError(
        "FRAME_INVALID",
        `the certificate of ${id} doesn't name ${names.join(" or ")}`,
      );
    }
  }

  /** Once all members have certificates, the secret alone is no longer accepted. */
  get #isStrict(): boolean {
    return this.#own === "certificate" && this.directory.isCertified();
  }

  /** An unknown peer must use the same protection as this node. */
  #with(known: Pick<PeerDescription, "about"> | undefined): LinkProtection {
    return between(this.#own, known === undefined ? this.#own : known.about?.links);
  }
}

/** Which links are protected, and how: as well as both ends want, and never less. */
import { RingcacheError } from "../base/errors.ts";
import { type About, type LinkProtection, linkProtections } from "../config/release.ts";
import type { PeerAddress, PeerIdentity } from "./messages.ts";
import type { ByteStream } from "./transport.ts";

/** What the others are told of a node, where its links are concerned. */
export type Described = Pick<PeerAddress, "host"> & { readonly about?: About };

/** Two nodes that know no more than plain links, or want no more, have one. Everybody else knows the secret. */
function between(ours: LinkProtection | undefined, theirs: LinkProtection | undefined): LinkProtection {
  if (ours === undefined || theirs === undefined) return "plain";
  if (ours === theirs) return ours;
  return "secret";
}

/** What a ring knows. */
export interface Directory {
  /** Of the node with that id; undefined: nothing yet. */
  find(id: string): Described | undefined;
  /** All members beside this node have certificates. */
  isCertified(): boolean;
}

export class Protections {
  /** What this node wants; undefined: it knows only plain links. */
  readonly #own: LinkProtection | undefined;
  directory: Directory = { find: () => undefined, isCertified: () => false };

  constructor(own: LinkProtection | undefined) {
    this.#own = own;
  }

  /** For a link to `peer`. */
  towards({ id, about }: PeerAddress): LinkProtection {
    if (this.#isStrict) return "certificate";
    return this.#with(about === undefined ? this.directory.find(id) : { about });
  }

  /** Throws FRAME_INVALID if the connection isn't protected as one with `from` has to be. */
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

  /** Nobody gets in by the secret alone once no member needs that any more. */
  get #isStrict(): boolean {
    return this.#own === "certificate" && this.directory.isCertified();
  }

  /** Of whom nothing is known no less is expected than of this node. */
  #with(known: Pick<Described, "about"> | undefined): LinkProtection {
    return between(this.#own, known === undefined ? this.#own : known.about?.links);
  }
}

/**
 * The handshake in which two nodes prove to each other that they know the cluster secret, before any request
 * is accepted:
 *
 *     dialing side                                      accepting side
 *     hello   version, cluster, own identity,
 *             expected peer, nonce, MAC             →   closes silently unless the MAC is valid
 *                                                   ←   welcome  identity, nonce, MAC over hello and welcome
 *     proof   MAC over hello and welcome            →   requests are accepted from here on
 *
 * Each MAC is an HMAC-SHA256 with its own label, so none can be substituted for another. The last two cover
 * both nonces and both identities. A replayed hello only gets a welcome, because the proof requires the
 * secret.
 *
 * The supported protocol versions are embedded in the nonces.
 */
import { createHmac, type KeyObject, timingSafeEqual } from "node:crypto";
import { RingcacheError } from "../base/errors.ts";
import type { Protocols } from "../config/release.ts";
import type { PeerIdentity } from "./messages.ts";

/** The version of the handshake format, which is independent of the protocol version. */
const handshakeVersion = 2;

/**
 * Nonce layout: {@link randomBytes}, {@link versionsMark}, u8 lowest and highest version, and zeros reserved
 * for later releases.
 */
const nonceBytes = 32;
export const randomBytes = 16;
const versionsMark = Buffer.from("versions");
const macBytes = 32;
/** A name is preceded by its length in one byte. */
const nameBytesMax = 255;

type Label = "hello" | "welcome" | "proof";

export interface Hello {
  readonly clusterName: string;
  readonly from: PeerIdentity;
  /** The peer that the dialing side expects to reach. */
  readonly to: PeerIdentity;
  /** The protocol versions that the dialing side supports. */
  readonly protocols: Protocols;
}

export interface Welcome {
  /** The identity of the accepting side. */
  readonly from: PeerIdentity;
  readonly protocols: Protocols;
}

function nonceOf(random: Uint8Array, [lowest, highest]: Protocols): Buffer {
  const nonce = Buffer.alloc(nonceBytes);
  nonce.set(random.subarray(0, randomBytes));
  nonce.set(versionsMark, randomBytes);
  nonce.set([lowest, highest], randomBytes + versionsMark.length);
  return nonce;
}

function protocolsIn(nonce: Buffer): Protocols {
  const at = randomBytes + versionsMark.length;
  return [nonce[at]!, nonce[at + 1]!];
}

/** The highest version that both speak; undefined if there is none. */
export function commonVersion(ours: Protocols, theirs: Protocols): number | undefined {
  const highest = Math.min(ours[1], theirs[1]);
  return highest >= Math.max(ours[0], theirs[0]) ? highest : undefined;
}

/** Takes a `KeyObject` because Node converts a raw key on every call, which is six times slower. */
function mac(secret: KeyObject, label: Label, ...parts: Uint8Array[]): Buffer {
  const hmac = createHmac("sha256", secret).update(`ringcache ${label}\0`);
  // Length prefixes ensure that different lists of parts never concatenate to the same bytes.
  for (const part of parts) hmac.update(`${part.length}:`).update(part);
  return hmac.digest();
}

function name(text: string): Buffer {
  const bytes = Buffer.from(text, "utf8");
  if (bytes.length > nameBytesMax) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `the node or cluster name is longer than ${nameBytesMax} bytes`,
    );
  }
  return Buffer.concat([Buffer.of(bytes.length), bytes]);
}

function identity({ id, incarnation }: PeerIdentity): Buffer {
  return Buffer.concat([name(id), name(incarnation)]);
}

/** Reads the fields of a message; `ok` turns false when one runs past the end. */
class HandshakeReader {
  readonly #bytes: Buffer;
  #at = 0;
  ok = true;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  take(size: number): Buffer {
    if (this.#at + size > this.#bytes.length) this.ok = false;
    const taken = this.#bytes.subarray(this.#at, this.#at + size);
    this.#at += size;
    return taken;
  }

  byte(): number {
    return this.take(1)[0] ?? 0;
  }

  name(): string {
    return this.take(this.byte()).toString("utf8");
  }

  identity(): PeerIdentity {
    return { id: this.name(), incarnation: this.name() };
  }

  get finished(): boolean {
    return this.ok && this.#at === this.#bytes.length;
  }
}

/** Verifies a message's trailing MAC. Returns the signed part, or undefined if the MAC is invalid. */
function signedPart(
  secret: KeyObject,
  label: Label,
  message: Buffer,
  ...before: Uint8Array[]
): Buffer | undefined {
  if (message.length < macBytes) return undefined;
  const signed = message.subarray(0, message.length - macBytes);
  const given = message.subarray(signed.length);
  return timingSafeEqual(given, mac(secret, label, ...before, signed)) ? signed : undefined;
}

/** `random` must be {@link randomBytes} fresh random bytes. */
export function encodeHello(secret: KeyObject, hello: Hello, random: Uint8Array): Buffer {
  const signed = Buffer.concat([
    Buffer.of(handshakeVersion),
    name(hello.clusterName),
    identity(hello.from),
    identity(hello.to),
    nonceOf(random, hello.protocols),
  ]);
  return Buffer.concat([signed, mac(secret, "hello", signed)]);
}

/** Returns undefined if the message is malformed, or if the secret or cluster name differs. */
export function decodeHello(secret: KeyObject, clusterName: string, message: Buffer): Hello | undefined {
  const signed = signedPart(secret, "hello", message);
  if (signed === undefined) return undefined;
  const reader = new HandshakeReader(signed);
  if (reader.byte() !== handshakeVersion) return undefined;
  const [name, from, to] = [reader.name(), reader.identity(), reader.identity()];
  const hello: Hello = { clusterName: name, from, to, protocols: protocolsIn(reader.take(nonceBytes)) };
  return reader.finished && hello.clusterName === clusterName ? hello : undefined;
}

/** `hello` is the complete hello message that was received. */
export function encodeWelcome(
  secret: KeyObject,
  { from, protocols }: Welcome,
  random: Uint8Array,
  hello: Buffer,
): Buffer {
  const signed = Buffer.concat([identity(from), nonceOf(random, protocols)]);
  return Buffer.concat([signed, mac(secret, "welcome", hello, signed)]);
}

/** `hello` is the complete hello message that was sent. Returns undefined if the peer doesn't know the secret. */
export function decodeWelcome(secret: KeyObject, message: Buffer, hello: Buffer): Welcome | undefined {
  const signed = signedPart(secret, "welcome", message, hello);
  if (signed === undefined) return undefined;
  const reader = new HandshakeReader(signed);
  const welcome = { from: reader.identity(), protocols: protocolsIn(reader.take(nonceBytes)) };
  return reader.finished ? welcome : undefined;
}

export function encodeProof(secret: KeyObject, hello: Buffer, welcome: Buffer): Buffer {
  return mac(secret, "proof", hello, welcome);
}

export function isValidProof(secret: KeyObject, proof: Buffer, hello: Buffer, welcome: Buffer): boolean {
  return proof.length === macBytes && timingSafeEqual(proof, mac(secret, "proof", hello, welcome));
}

export function sameIdentity(a: PeerIdentity, b: PeerIdentity): boolean {
  return a.id === b.id && a.incarnation === b.incarnation;
}

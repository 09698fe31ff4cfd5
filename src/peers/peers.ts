/**
 * Authenticated request-reply links between this node and the others. A node dials every peer that it calls,
 * and that connection verifies which node is at the address. When two nodes dial each other, their calls
 * share one of the two connections (`carrier.ts`).
 */

import { createHmac, createSecretKey, type KeyObject } from "node:crypto";
import { RingcacheError } from "../base/errors.ts";
import { descriptorsMax } from "../base/machine.ts";
import type { Runtime } from "../base/runtime.ts";
import { type Protocols, thisRelease } from "../config/release.ts";
import type { Log } from "../telemetry/log.ts";
import type { PeerReading } from "../telemetry/metrics/snapshot.ts";
import { type Carrier, failSoon, usesPeerConnection } from "./carrier.ts";
import type { LinkContext } from "./context.ts";
import { Dial } from "./dial.ts";
import type { FlowControl } from "./framing/flow-control.ts";
import { sameIdentity } from "./handshake.ts";
import { IncomingLink, type IncomingOwner } from "./incoming.ts";
import type {
  CallHandler,
  DirectRequest,
  LinkEvent,
  NoticeHandler,
  NoticeSource,
  PeerAccess,
  PeerAddress,
  PeerIdentity,
  RequestHandler,
} from "./messages.ts";
import { OutgoingLink } from "./outgoing.ts";
import { PeerLedger } from "./peer-ledger.ts";
import { pendingCallsMax } from "./pending.ts";
import { type Directory, Protections } from "./protection.ts";
import { hasNoAddress, ReturnLinks } from "./return-calls.ts";
import { SilenceWatch } from "./silence.ts";
import type { ByteStream, Listener, Transport } from "./transport.ts";

/**
 * Limit on unauthenticated connections, which is lowered if the process has few file descriptors. At the
 * limit, the oldest is closed.
 */
const unauthenticatedCap = 256;
const unauthenticatedShare = 1 / 16;
/** How long `close` waits for what was written to be sent. */
const closeTimeoutMs = 1_000;

export type ProbeResult = "alive" | "refused" | "replaced" | "silent";

/**
 * `rejected`: the connection was closed during the handshake, such as by a node with a different secret. `unresponsive`:
 * it was accepted but never answered, as by a paused process.
 */
export type IdentifyResult = ProbeResult | "rejected" | "unresponsive";

export interface PeersOptions {
  readonly runtime: Runtime;
  readonly transport: Transport;
  readonly log: Log;
  readonly clusterName: string;
  readonly self: PeerIdentity;
  /** The cluster secret, 32 bytes. */
  readonly secret: Uint8Array;
  /** Default: the versions that this release supports. */
  readonly protocols?: Protocols;
  /** Per link and direction, 1 to 65,536 (the default). */
  readonly inFlightCallsMax?: number;
  /** Per connection; 64 MiB by default. Calls are rejected beyond it; replies may use the same amount again. */
  readonly queuedBytesMax?: number;
  /** Requests of these kinds arrive in the order in which they were made, large ones too; others overtake large ones. */
  readonly orderedKinds?: readonly number[];
  /** Request kinds whose handlers keep no reference to the payload, so that its buffer can be reused. */
  readonly transientKinds?: readonly number[];
  /**
   * A link with pending calls is redialed after this many {@link SilenceWatch} checks without input. Default:
   * never.
   */
  readonly quietChecksMax?: number;
  /** Covers both connecting and the handshake; 2,000 by default. */
  readonly connectTimeoutMs?: number;
}

export interface PeersStats {
  /** Outgoing links that are open. */
  readonly linksUp: number;
  /** Connections from other nodes, those that are still authenticating included. */
  readonly linksAccepted: number;
  /** This node's calls that have not ended. */
  readonly inFlight: number;
  /** Other nodes' requests that have not been answered. */
  readonly inFlightIncoming: number;
  /** Bytes received and sent over the current links, including their earlier connections. */
  readonly bytesIn: number;
  readonly bytesOut: number;
  /** Bytes that wait to be sent. */
  readonly queuedBytes: number;
  /** Memory held for partially received messages. */
  readonly receivingBytes: number;
}

export class Peers implements IncomingOwner {
  readonly silence: SilenceWatch;
  readonly #context: LinkContext & { self: PeerIdentity; access: PeerAccess };
  /** The cluster secret. */
  #secret: KeyObject;
  readonly #handlers = new Array<RequestHandler<DirectRequest> | undefined>(256).fill(undefined);
  readonly #noticeSources: { kind: number; take: NoticeSource }[] = [];
  readonly #noticeHandlers = new Map<number, NoticeHandler>();
  readonly #listeners = new Set<(peer: PeerAddress, event: LinkEvent) => void>();
  /** One per peer and address, by {@link keyOf}. */
  readonly #outgoing = new Map<string, OutgoingLink>();
  /** The link last used for an id, so that a call need not build a key. */
  readonly #lastUsed = new Map<string, OutgoingLink>();
  readonly #incoming = new Set<IncomingLink>();
  /** The inbound links that have not authenticated yet, oldest first. */
  readonly #unauthenticated = new Set<IncomingLink>();
  readonly #ledger = new PeerLedger();
  readonly #returns: ReturnLinks;
  /** A cancel function for each probe in progress. */
  readonly #probes = new Set<() => void>();
  #listener: Listener | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: PeersOptions) {
    const inFlightCallsMax = options.inFlightCallsMax ?? pendingCallsMax;
    if (!(inFlightCallsMax >= 1 && inFlightCallsMax <= pendingCallsMax)) {
      throw new RingcacheError("OPTION_INVALID", `inFlightCallsMax must be 1 to ${pendingCallsMax}`);
    }
    this.#secret = createSecretKey(options.secret);
    this.silence = new SilenceWatch(options.runtime, options.quietChecksMax ?? Number.POSITIVE_INFINITY);
    const secrets = options.transport.secrets ?? ((): readonly KeyObject[] => [this.#secret]);
    this.#context = {
      get secrets() {
        return secrets();
      },
      protections: new Protections(options.transport.protection),
      access: { publicKinds: [], knows: () => true, lookUp: async () => true },
      runtime: options.runtime,
      transport: options.transport,
      log: options.log,
      platform: options.clusterName,
      self: options.self,
      protocols: options.protocols ?? thisRelease.protocols,
      handlers: this.#handlers,
      noticeSources: this.#noticeSources,
      noticeHandlers: this.#noticeHandlers,
      inFlightCallsMax,
      queuedBytesMax: options.queuedBytesMax ?? 64 * 1024 * 1024,
      orderedKinds: options.orderedKinds ?? [],
      transientKinds: options.transientKinds ?? [],
      silence: this.silence,
      connectTimeoutMs: options.connectTimeoutMs ?? 2_000,
      carrierFrom: (peer) => this.#carrierFrom(peer),
      linkEvent: (peer, event) => this.#emit(peer, event),
    };
    this.#returns = new ReturnLinks(this.#context);
  }

  /** The identity under which this node's calls are sent, as of this tick. */
  get self(): PeerIdentity {
    return this.#context.self;
  }

  /** Call it before any link opens. */
  controlFlow(control: FlowControl): void {
    this.#context.flowControl = control;
  }

  /** Accepts connections from other nodes. Port 0 selects any free port. Throws PORT_UNUSABLE. */
  async listen(host: string, port: number): Promise<{ host: string; port: number }> {
    const unauthenticatedMax = Math.min(
      unauthenticatedCap,
      Math.ceil(descriptorsMax() * unauthenticatedShare),
    );
    const accept = (stream: ByteStream): IncomingLink => {
      const link = new IncomingLink(this.#context, stream, this);
      this.#incoming.add(link);
      this.#unauthenticated.add(link);
      if (this.#closing !== undefined) link.destroy();
      else if (this.#unauthenticated.size > unauthenticatedMax) {
        for (const oldest of this.#unauthenticated) {
          this.#unauthenticated.delete(oldest);
          oldest.destroy();
          break;
        }
      }
      return link;
    };
    const listener = await this.#context.transport.listen(host, port, accept, () => this.#context);
    if (this.#closing !== undefined) {
      await listener.close();
      throw new RingcacheError("CLOSED", "the peer links have been closed");
    }
    this.#listener = listener;
    return { host: listener.host, port: listener.port };
  }

  /**
   * Registers the handler for `kind`, 0 to 255. A request of a kind without a handler is refused with
   * METHOD_UNKNOWN.
   */
  handle(kind: number, handler: RequestHandler): void {
    this.handleInParts(kind, handler);
  }

  /** As {@link handle}, for a kind that is answered with partial replies. */
  handleInParts(kind: number, handler: RequestHandler<DirectRequest>): void {
    if (!Number.isInteger(kind) || kind < 0 || kind > 255)
      throw new RangeError(`kind ${kind} is not 0 to 255`);
    this.#handlers[kind] = handler;
  }

  sendNotices(kind: number, take: NoticeSource): void {
    this.#noticeSources.push({ kind, take });
  }

  /** Sends the pending notices now, although there is no other message for `peer`. */
  flushNotices(peer: PeerAddress): void {
    this.#outgoing.get(keyOf(peer))?.writer?.beforeSend?.();
  }

  handleNotices(kind: number, handler: NoticeHandler): void {
    this.#noticeHandlers.set(kind, handler);
  }

  /**
   * Sends a request to `peer`, dialing it first if there is no link. After a failed connection attempt, calls
   * to a retained peer wait for the next one, which follows within a second. `payload` may be reused on
   * return, unless `isImmutable` promises that it won't be modified; it is then copied only if it is small. A peer
   * without an address (port 0) is called over the connection that it dialed.
   */
  call(
    peer: PeerAddress,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
    isImmutable?: boolean,
  ): void {
    if (hasNoAddress(peer) && this.#closing === undefined) {
      this.#returns.call(peer, kind, payload, timeoutMs, handler, () => this.#connectionOf(peer));
      return;
    }
    const link = this.#linkTo(peer);
    if (link === undefined) {
      failSoon(this.#context, handler, new RingcacheError("CLOSED", "the peer links have been closed"));
    } else link.call(kind, payload, timeoutMs, handler, isImmutable);
  }

  /** How many calls to `peer` have no answer yet. */
  waitingFor(peer: PeerAddress): number {
    return this.#outgoing.get(keyOf(peer))?.inFlight ?? 0;
  }

  /** A counter that changes when `peer` answers a call. Its own requests don't count, as a link can be cut one way. */
  answersFrom(peer: PeerAddress): number {
    return this.#outgoing.get(keyOf(peer))?.answers ?? 0;
  }

  /**
   * Calls `fn` at the end of this tick, just before the frames for `peer` are sent, so that its calls to
   * `peer` join the same write.
   */
  atTickEnd(peer: PeerAddress, fn: () => void): void {
    const writer = this.#linkTo(peer)?.writer;
    if (writer === undefined) this.#context.runtime.soon(fn);
    else writer.atTickEnd(fn);
  }

  /** A promise-based {@link call} for infrequent messages. The reply is copied. */
  requestPromise(peer: PeerAddress, kind: number, payload: Uint8Array, timeoutMs: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const reply = (bytes: Buffer): void => resolve(Buffer.from(bytes));
      this.call(peer, kind, payload, timeoutMs, { reply, failed: reject });
    });
  }

  /**
   * Keeps a link open to each of these peers, except this node itself, and closes the other previously
   * retained links. Their pending calls fail with LINK_LOST, or with PEER_UNREACHABLE if the link wasn't
   * open. A link that was never retained is kept if it has pending calls, or may carry the peer's.
   */
  retain(peers: readonly PeerAddress[]): void {
    if (this.#closing !== undefined) return;
    this.#ledger.retain(new Set(peers.map(({ id }) => id)));
    const wanted = new Map<string, PeerAddress>();
    for (const peer of peers) if (!sameIdentity(peer, this.#context.self)) wanted.set(keyOf(peer), peer);
    for (const [key, link] of [...this.#outgoing]) {
      // Don't interrupt a call to a node that isn't a peer yet.
      const hasPendingCalls = !link.retained && link.inFlight > 0;
      // Nor its own calls, which may be on their way over this connection.
      const mayCarry = !link.retained && link.up && usesPeerConnection(link.peer, this.#context.self);
      if (wanted.has(key) || hasPendingCalls || mayCarry) continue;
      this.#forget(link);
      link.destroy("LINK_LOST", `the link to ${link.peer.id} is no longer needed`);
    }
    for (const peer of wanted.values()) this.#linkTo(peer)?.retain();
  }

  /**
   * Fails the pending calls to `peer` with LINK_LOST, for when their replies would be too late or invalid. A
   * retained link is redialed.
   */
  giveUp(peer: PeerAddress): void {
    const link = this.#outgoing.get(keyOf(peer));
    if (link === undefined) return;
    const { retained } = link;
    this.#forget(link);
    link.destroy("LINK_LOST", `${peer.id} was abandoned`);
    if (retained) this.#linkTo(peer)?.retain();
  }

  /**
   * Subscribes to link events and returns the unsubscribe function. `refused`, `replaced` and `down` are
   * emitted again for every failed connection attempt.
   */
  onLink(listener: (peer: PeerAddress, event: LinkEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Whether this node's link to the peer is open. */
  isUp(peer: PeerAddress): boolean {
    return this.#outgoing.get(keyOf(peer))?.up === true;
  }

  /** Whether the peer's address has accepted this node's current connection. If so, a timeout means that it is slow. */
  isConnected(peer: PeerAddress): boolean {
    return this.#outgoing.get(keyOf(peer))?.isConnected === true;
  }

  /** Opens a new connection to check whether exactly this incarnation of `peer` answers at its address. */
  async probe(peer: PeerAddress, timeoutMs: number): Promise<ProbeResult> {
    const found = await this.identify(peer, timeoutMs);
    return found === "rejected" || found === "unresponsive" ? "silent" : found;
  }

  /** Like {@link probe}, but distinguishes the kinds of silence. */
  identify(peer: PeerAddress, timeoutMs: number): Promise<IdentifyResult> {
    if (this.#closing !== undefined || hasNoAddress(peer)) return Promise.resolve("silent");
    return new Promise((resolve) => {
      const done = (result: IdentifyResult): void => {
        this.#probes.delete(giveUp);
        resolve(result);
      };
      const dial: Dial = new Dial(this.#context, peer, timeoutMs, {
        opened: () => {
          dial.destroy();
          done("alive");
        },
        answer() {},
        ended: (end) => done(end !== "lost" ? end : silenceOf(dial)),
      });
      const giveUp = (): void => {
        dial.destroy();
        done("silent");
      };
      this.#probes.add(giveUp);
    });
  }

  /** Sets the secret for new links, when the cluster's secret differs from the one that this node started with. */
  setSecret(secret: Uint8Array): void {
    this.#secret = createSecretKey(secret);
  }

  /** Sets the source of the peer metadata that determines how links are protected. */
  setDirectory(directory: Directory): void {
    this.#context.protections.directory = directory;
  }

  /** Restricts the peers whose requests are served. By default, the cluster secret suffices. */
  setAccess(access: PeerAccess): void {
    this.#context.access = access;
  }

  /** Returns one HMAC of the text for each valid cluster secret, the current secret first. */
  sign(text: string): Buffer[] {
    const signature = (secret: KeyObject): Buffer =>
      createHmac("sha256", secret).update(`ringcache text\0${text}`).digest();
    return this.#context.secrets.map(signature);
  }

  /** Switches to a new incarnation. Closes every link, because each was authenticated as the old one. */
  setSelf(self: PeerIdentity): void {
    this.#context.self = self;
    for (const giveUp of [...this.#probes]) giveUp();
    for (const link of [...this.#incoming]) link.destroy();
    const links = [...this.#outgoing.values()];
    const retained = links.filter((link) => link.retained).map((link) => link.peer);
    for (const link of links) {
      this.#forget(link);
      link.destroy("LINK_LOST", "this node rejoined as a new incarnation");
    }
    this.retain(retained);
  }

  stats(): PeersStats {
    const dialed = [...this.#outgoing.values()];
    const accepted = [...this.#incoming];
    return {
      linksUp: dialed.filter(({ up }) => up).length,
      linksAccepted: accepted.length,
      inFlight: sum(dialed, ({ inFlight }) => inFlight),
      inFlightIncoming: sum(dialed, (link) => link.inFlightIncoming) + sum(accepted, (link) => link.inFlight),
      bytesIn: sum([...dialed, ...accepted], ({ bytesIn }) => bytesIn),
      bytesOut: sum(dialed, ({ bytesOut }) => bytesOut) + sum(accepted, ({ writer }) => writer.bytes),
      queuedBytes: sum(dialed, (link) => link.queuedBytes) + sum(accepted, (link) => link.writer.queuedBytes),
      receivingBytes: sum([...dialed, ...accepted], ({ receivingBytes }) => receivingBytes),
    };
  }

  /** Statistics for each peer that has a link, or that is retained and had one. */
  byPeer(): PeerReading[] {
    return this.#ledger.read(this.#outgoing.values(), this.#incoming);
  }

  /**
   * Stops listening, fails pending calls with CLOSED, and closes every link once its queued data has been
   * sent, or after a second at most.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  authenticated(link: IncomingLink): void {
    this.#unauthenticated.delete(link);
    if (link.from !== undefined) this.#returns.renew(link.from);
    for (const outgoing of this.#outgoing.values()) {
      if (link.from !== undefined && sameIdentity(outgoing.peer, link.from)) outgoing.switchToCarrier();
    }
  }

  closed(link: IncomingLink, byPeer: boolean): void {
    if (this.#incoming.has(link)) this.#ledger.incomingEnded(link);
    this.#unauthenticated.delete(link);
    this.#incoming.delete(link);
    const { peer } = link;
    if (!byPeer || peer === undefined) return;
    const dialed = [...this.#outgoing.values()].filter((outgoing) => sameIdentity(outgoing.peer, peer));
    for (const outgoing of dialed) this.#emit(outgoing.peer, "closed");
    if (dialed.length === 0) this.#emit({ ...peer, host: "", port: 0 }, "closed");
  }

  async #close(): Promise<void> {
    const { runtime } = this.#context;
    this.#listeners.clear();
    for (const giveUp of [...this.#probes]) giveUp();
    for (const connection of this.#unauthenticated) connection.destroy();
    const dials: (Dial | undefined)[] = [];
    const ended: Promise<void>[] = [];
    for (const link of this.#outgoing.values()) {
      ended.push(new Promise((resolve) => dials.push(link.end(resolve))));
    }
    this.#outgoing.clear();
    this.#lastUsed.clear();
    const incoming = [...this.#incoming].filter((link) => !this.#unauthenticated.has(link));
    for (const link of incoming) ended.push(new Promise((resolve) => link.end(resolve)));
    ended.push(this.#listener?.close() ?? Promise.resolve());
    // The calls failed above are notified asynchronously. Wait until that has happened.
    ended.push(new Promise((resolve) => runtime.soon(resolve)));
    const timeout = new Promise<void>((resolve) => runtime.after(closeTimeoutMs, resolve));
    await Promise.race([Promise.all(ended), timeout]);
    for (const dial of dials) dial?.destroy();
    for (const link of incoming) link.destroy();
  }

  /** Undefined once closed. */
  #linkTo(peer: PeerAddress): OutgoingLink | undefined {
    if (this.#closing !== undefined) return undefined;
    const last = this.#lastUsed.get(peer.id);
    if (last !== undefined && leadsTo(last, peer)) return last;
    const key = keyOf(peer);
    let link = this.#outgoing.get(key);
    if (link === undefined) {
      link = new OutgoingLink(this.#context, peer, (idle) => this.#forget(idle));
      this.#outgoing.set(key, link);
    }
    this.#lastUsed.set(peer.id, link);
    return link;
  }

  #carrierFrom(peer: PeerIdentity): Carrier | undefined {
    return usesPeerConnection(this.#context.self, peer) ? this.#connectionOf(peer) : undefined;
  }

  /** The latest connection dialed by the peer that doesn't carry this node's calls yet. */
  #connectionOf(peer: PeerIdentity): Carrier | undefined {
    const isFree = (link: IncomingLink): boolean =>
      link.from !== undefined && sameIdentity(link.from, peer) && !link.carries;
    return [...this.#incoming].findLast(isFree);
  }

  #forget(link: OutgoingLink): void {
    const key = keyOf(link.peer);
    if (this.#outgoing.get(key) === link) {
      this.#outgoing.delete(key);
      this.#ledger.outgoingEnded(link);
    }
    if (this.#lastUsed.get(link.peer.id) === link) this.#lastUsed.delete(link.peer.id);
  }

  #emit(peer: PeerAddress, event: LinkEvent): void {
    for (const listener of [...this.#listeners]) {
      try {
        listener(peer, event);
      } catch (error) {
        this.#context.log.error(
          { event: "defect-survived", where: "peers", peer: peer.id, err: error },
          "a link listener threw",
        );
      }
    }
  }
}

function silenceOf({ wasRejected, isConnected }: Dial): IdentifyResult {
  if (wasRejected) return "rejected";
  return isConnected ? "unresponsive" : "silent";
}

function keyOf({ id, incarnation, host, port }: PeerAddress): string {
  return JSON.stringify([id, incarnation, host, port]);
}

function leadsTo({ peer }: OutgoingLink, { incarnation, host, port }: PeerAddress): boolean {
  return peer.incarnation === incarnation && peer.host === host && peer.port === port;
}

function sum<T>(links: readonly T[], of: (link: T) => number): number {
  return links.reduce((total, link) => total + of(link), 0);
}

/**
 * Connects this node's pub/sub with that of the other nodes. They announce their subscriber counts to each
 * other over the mesh, so a publisher can count the receivers in the cluster and send a message only to the
 * nodes that have some.
 */
import type { Timer } from "../../base/runtime.ts";
import type { IncomingRequest, PeerIdentity } from "../../peers/messages.ts";
import type { RingView } from "../cluster/ring-view.ts";
import type { RedisContext } from "../execution/session.ts";
import type { Announcements } from "./announcements.ts";
import { BatchReply, decodeBatch, RequestType } from "./batch.ts";
import { type Loss, LostTopics } from "./lost-topics.ts";
import { PeerOutbox, stallMs } from "./outbox.ts";
import type { PatternMatcher } from "./pattern-matcher.ts";
import { RemoteNode } from "./remote-node.ts";
import { answerMsMax, type Counts, type Question } from "./subscribers.ts";
import { decodePublication, encodePublication, type Publication } from "./topics.ts";

export interface BackplaneOptions {
  readonly context: Pick<RedisContext, "log" | "runtime">;
  readonly ring: RingView;
  readonly announcements: Announcements;
  readonly matcher: PatternMatcher;
  /** Called with a message that another node published. Its buffers may be kept. */
  received(publication: Publication): void;
  /** Another node has dropped messages for this one. */
  lost(loss: Loss): void;
  /** Calls `then` once every message that this node has counted is in the outboxes. */
  whenSent(then: () => void): void;
  /** Answers another node's PUBSUB query. */
  answer(question: Question): Promise<Counts>;
}

interface Peer {
  readonly identity: PeerIdentity;
  readonly node: RemoteNode;
  readonly outbox: PeerOutbox;
  readonly lostTopics: LostTopics;
  /** Each function ends the wait for one unanswered request. */
  readonly requests: Set<() => void>;
}

/** The remote receivers of a message, and the outboxes that lead to them. */
export interface Audience {
  readonly receivers: number;
  readonly outboxes: readonly PeerOutbox[];
}

export class Backplane {
  readonly #options: BackplaneOptions;
  /** By incarnation. */
  readonly #peers = new Map<string, Peer>();
  /** Commands wait until the other nodes' subscriptions are known, for at most {@link stallMs}. */
  #isConnecting = false;
  #waiting: (() => void)[] = [];
  #deadline: Timer | undefined;
  #sequence = 0;

  constructor(options: BackplaneOptions) {
    this.#options = options;
    const { mesh } = options.ring;
    mesh.attach({
      started: () => this.#connect(),
      discovered: () => this.#checkConnected(),
      added: (peer) => this.#add(peer),
      removed: (peer) => this.#remove(peer),
      received: (request) => this.#serve(request),
    });
    mesh.start();
  }

  /** The other nodes that use pub/sub. */
  get peers(): PeerIdentity[] {
    return [...this.#peers.values()].map(({ identity }) => identity);
  }

  /** Calls `then` once messages can be published and counted. Callers are resumed in order. */
  whenConnected(then: () => void): void {
    if (this.#isConnecting) this.#waiting.push(then);
    else then();
  }

  /** The subscriber count of that topic has changed. */
  announce(key: string): void {
    for (const { outbox } of this.#peers.values()) outbox.announce(key);
  }

  /** Calls `then` once every node that responds knows this node's current subscriptions. */
  whenAnnounced(then: () => void): void {
    this.whenConnected(() => waitForAll(this.#outboxes, (one, done) => one.whenAnnounced(done), then));
  }

  /** Yields whenever the caller may pause. */
  *audienceOf({ channel, isShard }: Publication): Generator<undefined, Audience> {
    const name = channel.toString("latin1");
    const outboxes: PeerOutbox[] = [];
    let receivers = 0;
    for (const { node, outbox } of this.#peers.values()) {
      const wantedEverything = node.wantsEverything;
      const count = yield* node.receivers(channel, name, isShard);
      if (count > 0 || wantedEverything || node.wantsEverything) outboxes.push(outbox);
      receivers += count;
    }
    return { receivers, outboxes };
  }

  /** Copies the publication into the outboxes, and calls `then` once they have room for more. */
  send(publication: Publication, outboxes: readonly PeerOutbox[], then: () => void): void {
    if (outboxes.length > 0) {
      const message = encodePublication(publication);
      for (const outbox of outboxes) if (!outbox.publish(message)) this.#dropped(publication, outbox);
    }
    waitForAll(outboxes, (one, done) => one.whenRoom(done), then);
  }

  /** Calls `then` once every node that responds has everything that was sent. */
  whenFlushed(then: () => void): void {
    waitForAll(this.#outboxes, (one, done) => one.whenIdle(done), then);
  }

  /** Calls `then` once this node has every message that the responding nodes have counted for it. */
  whenOthersFlushed(then: () => void): void {
    const responding = [...this.#peers.values()].filter(({ outbox }) => !outbox.isStalled);
    const request = Buffer.of(RequestType.flush);
    waitForAll(responding, ({ identity }, done) => this.#request(identity, request, stallMs, done), then);
  }

  /** Resolves with undefined if the node doesn't answer within {@link answerMsMax}. */
  ask(peer: PeerIdentity, question: Question): Promise<Counts | undefined> {
    const request = Buffer.concat([
      Uint8Array.of(RequestType.question),
      Buffer.from(JSON.stringify(question)),
    ]);
    return new Promise((resolve) =>
      this.#request(peer, request, answerMsMax, (reply) =>
        resolve(reply?.length ? (JSON.parse(reply.toString()) as Counts) : undefined),
      ),
    );
  }

  /** There is no reply after the timeout, or if the node is gone. */
  #request(peer: PeerIdentity, request: Buffer, timeoutMs: number, then: (reply?: Buffer) => void): void {
    const { context, ring } = this.#options;
    const requests = this.#peers.get(peer.incarnation)?.requests ?? new Set();
    const end = (reply?: Buffer): void => {
      if (!requests.delete(end)) return;
      timer.cancel();
      abandon();
      then(reply);
    };
    requests.add(end);
    const timer = context.runtime.after(timeoutMs, () => context.runtime.soon(() => end()));
    const abandon = ring.mesh.send(peer, request, end);
  }

  #dropped(publication: Publication, outbox: PeerOutbox): void {
    for (const peer of this.#peers.values()) if (peer.outbox === outbox) peer.lostTopics.add(publication);
  }

  get #outboxes(): PeerOutbox[] {
    return [...this.#peers.values()].map(({ outbox }) => outbox);
  }

  #connect(): void {
    const { runtime } = this.#options.context;
    this.#isConnecting = true;
    this.#deadline?.cancel();
    this.#deadline = runtime.after(stallMs, () => runtime.soon(() => this.#connected()));
    // The mesh has yet to add the peers that it already knows.
    runtime.soon(() => this.#checkConnected());
  }

  #checkConnected(): void {
    if (!this.#isConnecting || !this.#options.ring.mesh.isDiscovered) return;
    const isReady = ({ node, outbox }: Peer): boolean => outbox.isStalled || node.snapshot === "complete";
    if ([...this.#peers.values()].every(isReady)) this.#connected();
  }

  #connected(): void {
    this.#isConnecting = false;
    this.#deadline?.cancel();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resume of waiting) resume();
  }

  #add(peer: PeerIdentity): void {
    const { announcements, context, matcher, ring } = this.#options;
    const outbox = new PeerOutbox({
      runtime: context.runtime,
      announcements,
      nextSequence: () => ++this.#sequence,
      send: (batch, answered) => ring.mesh.send(peer, batch, answered),
      stalled: () => this.#checkConnected(),
      overflowed: () =>
        context.log.warn(
          { event: "pubsub-dropped", peer: peer.id },
          `dropping published messages for ${peer.id}: its queue is full`,
        ),
    });
    const lostTopics = new LostTopics((request, answered) => ring.mesh.send(peer, request, answered));
    this.#peers.set(peer.incarnation, {
      identity: peer,
      node: new RemoteNode(matcher),
      outbox,
      lostTopics,
      requests: new Set(),
    });
  }

  #remove({ incarnation }: PeerIdentity): void {
    const peer = this.#peers.get(incarnation);
    this.#peers.delete(incarnation);
    peer?.node.clear();
    peer?.outbox.close();
    for (const end of peer?.requests ?? []) end();
    this.#checkConnected();
  }

  #serve(request: IncomingRequest): void {
    const { from, payload } = request;
    const acknowledge = (): void => request.reply(Uint8Array.of(BatchReply.ok));
    if (payload[0] === RequestType.batch) request.reply(this.#receive(from, payload));
    else if (payload[0] === RequestType.flush) {
      const { outbox } = this.#peers.get(from.incarnation)!;
      this.#options.whenSent(() => outbox.whenReceived(acknowledge));
    } else if (payload[0] === RequestType.loss) {
      this.#options.lost(JSON.parse(payload.toString("utf8", 1)) as Loss);
      acknowledge();
    } else {
      this.#options.answer(JSON.parse(payload.toString("utf8", 1)) as Question).then(
        (counts) => request.reply(Buffer.from(JSON.stringify(counts))),
        () => request.reply(Buffer.alloc(0)),
      );
    }
  }

  #receive(from: PeerIdentity, payload: Buffer): Uint8Array {
    const { node, outbox } = this.#peers.get(from.incarnation)!;
    outbox.revive();
    const batch = decodeBatch(Buffer.from(payload));
    if (node.apply(batch)) {
      for (const message of batch.messages) this.#options.received(decodePublication(message));
      this.#checkConnected();
    }
    return Uint8Array.of(node.snapshot === "none" ? BatchReply.snapshotNeeded : BatchReply.ok);
  }
}

function waitForAll<T>(
  items: readonly T[],
  wait: (item: T, done: () => void) => void,
  then: () => void,
): void {
  let left = items.length + 1;
  const done = (): void => {
    if (--left === 0) then();
  };
  for (const item of items) wait(item, done);
  done();
}

/**
 * For releases before 0.4.0, which have no mesh: pub/sub over the coordination store's channel, where every node
 * with subscribers receives every message.
 */
import type { Runtime } from "../../base/runtime.ts";
import { Feature, supports } from "../../config/features.ts";
import { type Channel, channelMessageBytesMax } from "../../coordination/coordination.ts";
import type { RingView } from "../cluster/ring-view.ts";
import { partsOf, Reassembler } from "./legacy-multipart.ts";
import { decodePublication, encodePublication, type Publication, publicationHeaderBytes } from "./topics.ts";

/** How long the first subscription waits for the store. Messages then arrive once the store is back. */
const readyWithinMs = 1_000;
/** Followed by the sender's incarnation. No publication or part begins with this. */
const endMarker = Buffer.of(0x20, 0, 0, 0);

export interface StoreChannelListener {
  received(publication: Publication): void;
  /** That node will publish nothing more on the channel. */
  ended(incarnation: string): void;
}

export class StoreChannel {
  /** Whether this node has published on the channel. */
  wasUsed = false;
  readonly #ring: RingView;
  readonly #runtime: Runtime;
  readonly #channel: Channel;
  readonly #ready: Promise<void>;
  #isReady = false;

  /** Undefined if the store has no channels. */
  static open(ring: RingView, runtime: Runtime, listener: StoreChannelListener): StoreChannel | undefined {
    const parts = new Reassembler(runtime);
    const channel = ring.coordination.openChannel?.(`${ring.config.platform}-redis`, (part) => {
      const bytes = parts.receive(Buffer.from(part.buffer, part.byteOffset, part.length));
      if (bytes === undefined) return;
      const publication = decodePublication(bytes);
      if (publication !== undefined) listener.received(publication);
      else if (endMarker.equals(bytes.subarray(0, endMarker.length)))
        listener.ended(bytes.toString("utf8", endMarker.length));
    });
    return channel && new StoreChannel(ring, runtime, channel);
  }

  private constructor(ring: RingView, runtime: Runtime, channel: Channel) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#channel = channel;
    const timeout = new Promise<void>((resolve) => runtime.after(readyWithinMs, resolve));
    this.#ready = Promise.race([channel.ready, timeout]).then(() => {
      this.#isReady = true;
    });
  }

  /** Calls `then` once this node receives what the others publish. */
  whenListening(then: () => void): void {
    if (this.#isReady) then();
    else void this.#ready.then(then);
  }

  /** The error for a message that older nodes could not receive. */
  refusalOf({ channel, message }: Publication): string | undefined {
    const bytesMax = channelMessageBytesMax - publicationHeaderBytes;
    if (
      supports(this.#ring.featureLevel, Feature.multipartMessages) ||
      channel.length + message.length <= bytesMax
    )
      return undefined;
    return `ERR a message and its channel name must total at most ${bytesMax} bytes`;
  }

  send(publication: Publication): void {
    this.wasUsed = true;
    for (const part of partsOf(encodePublication(publication), this.#runtime)) this.#channel.send(part);
  }

  sendEndMarker(incarnation: string): void {
    this.#channel.send(Buffer.concat([endMarker, Buffer.from(incarnation)]));
  }
}

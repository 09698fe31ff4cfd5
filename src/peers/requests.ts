/** What the other side asks over one connection: each request goes to the handler of its kind, and its reply back. */
import { messageOf, RingcacheError } from "../base/errors.ts";
import type { LinkContext } from "./context.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { FrameType, partSizeBytes, payloadSizeBytesMax, Refusal, unknownRequest } from "./frames.ts";
import type { DirectRequest, PeerIdentity } from "./messages.ts";

/** Of large replies, read from the store ahead of the network: whoever asks for something small needn't wait until more of them are read. */
const aheadSizeBytesMax = 8 * 1024 * 1024;

/** The connection that carries them. */
export interface RequestsOwner {
  readonly writer: FrameWriter;
  /** Closes the connection and says why. */
  invalid(code: "OVERLOADED" | "INTERNAL", why: string): void;
}

class Request implements DirectRequest {
  readonly payload: Buffer;
  readonly #requests: Requests;
  readonly #kind: number;
  readonly #callId: number;
  #answered = false;

  constructor(requests: Requests, kind: number, callId: number, payload: Buffer) {
    this.#requests = requests;
    this.#kind = kind;
    this.#callId = callId;
    this.payload = payload;
  }

  get from(): PeerIdentity {
    return this.#requests.from;
  }

  hasRoom(sizeBytes: number): boolean {
    return this.#requests.hasRoom(sizeBytes);
  }

  reply(payload: Uint8Array, stays?: boolean): void {
    if (this.#answered) return;
    this.#answered = true;
    this.#requests.reply(this.#kind, this.#callId, payload, stays);
  }

  replyPartly(payload: Uint8Array, stays?: boolean): void {
    if (!this.#answered)
      this.#answered = this.#requests.reply(this.#kind, this.#callId, payload, stays, FrameType.partial);
  }
}

export class Requests {
  /** Who asks: the other side has proved that it is this one. */
  readonly from: PeerIdentity;
  readonly #context: LinkContext;
  readonly #owner: RequestsOwner;
  #inFlight = 0;
  #over = false;

  constructor(context: LinkContext, from: PeerIdentity, owner: RequestsOwner) {
    this.#context = context;
    this.#owner = owner;
    this.from = from;
  }

  /** The link is authenticated: notices may be sent from now on. */
  start(): void {
    const { writer } = this.#owner;
    writer.beforeSend = () => {
      for (const { kind, take } of this.#context.noticeSources) {
        const payload = take(this.from);
        if (payload !== undefined) writer.write(FrameType.notice, kind, 0, payload);
      }
    };
  }

  notice(kind: number, payload: Buffer): void {
    this.#context.noticeHandlers.get(kind)?.(this.from, payload);
  }

  /** Requests that have not been answered. */
  get inFlight(): number {
    return this.#inFlight;
  }

  request(kind: number, callId: number, payload: Buffer): void {
    const { handlers, inFlightCallsMax } = this.#context;
    const handler = handlers[kind];
    if (++this.#inFlight > inFlightCallsMax) {
      this.#owner.invalid("OVERLOADED", `more than ${inFlightCallsMax} requests are pending`);
      return;
    }
    try {
      if (handler === undefined) throw unknownRequest("this node");
      handler(new Request(this, kind, callId, payload));
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "METHOD_UNKNOWN") this.#refuse(kind, callId);
      else this.#owner.invalid("INTERNAL", `the handler of kind ${kind} threw: ${messageOf(error)}`);
    }
  }

  /** Returns whether that has ended the call. A partial reply does if it is refused. */
  reply(
    kind: number,
    callId: number,
    payload: Uint8Array,
    stays?: boolean,
    type: FrameType = FrameType.reply,
  ): boolean {
    if (this.#over) return true;
    const { writer } = this.#owner;
    const refusal = this.#refusalOf(payload.length);
    const isEnd = refusal !== undefined || type === FrameType.reply;
    if (isEnd) this.#inFlight--;
    if (refusal === undefined) writer.write(type, kind, callId, payload, stays);
    else writer.write(FrameType.refusal, kind, callId, Buffer.of(refusal));
    // This node's calls may share the connection, and are refused at the bound: what is there beyond it is small replies.
    const queuedBytesMax = 2 * this.#context.queuedBytesMax;
    if (!writer.hasRoom(0, queuedBytesMax)) {
      const why = `the peer isn't reading its replies: more than ${queuedBytesMax} bytes are queued`;
      this.#owner.invalid("OVERLOADED", why);
    }
    return isEnd;
  }

  #refusalOf(sizeBytes: number): number | undefined {
    if (sizeBytes > payloadSizeBytesMax) return Refusal.tooLarge;
    const fits =
      sizeBytes <= partSizeBytes || this.#owner.writer.hasRoom(sizeBytes, this.#context.queuedBytesMax);
    return fits ? undefined : Refusal.noRoom;
  }

  /** Whether something that is to have a reply of that size should be carried out now. */
  hasRoom(sizeBytes: number): boolean {
    return this.#owner.writer.hasRoom(
      sizeBytes,
      sizeBytes > partSizeBytes ? aheadSizeBytesMax : this.#context.queuedBytesMax,
    );
  }

  /** Replies go nowhere from now on. */
  stop(): void {
    this.#over = true;
  }

  #refuse(kind: number, callId: number): void {
    this.#inFlight--;
    this.#owner.writer.write(FrameType.refusal, kind, callId, Buffer.of(Refusal.unknown));
  }
}

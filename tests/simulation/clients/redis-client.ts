/** A simulated Redis connection that supports pipelining and delivers replies in order. */
import type { ByteStream, StreamHandlers, Transport } from "../../../src/peers/transport.ts";
import { decode, type Node as Reply } from "../../support/redis/resp.ts";

export type { Reply };

/** Receives a request's replies, or learns that they are lost. */
export interface ReplyHandler {
  replied(reply: Reply): void;
  /** The connection closed before the reply, so the outcome is unknown. */
  lost(): void;
}

export class RedisClient implements StreamHandlers {
  isClosed = false;
  readonly #stream: ByteStream;
  /** The handlers still waiting for a reply, in request order. */
  #handlers: ReplyHandler[] = [];
  #received: Buffer = noBytes;

  constructor(transport: Transport, host: string, port: number) {
    this.#stream = transport.connect(host, port, this);
  }

  /** All requests go out in one write. Arguments are text in latin1. */
  send(requests: readonly (readonly string[])[], handlers: readonly ReplyHandler[]): void {
    let text = "";
    for (const args of requests) {
      text += `*${args.length}\r\n`;
      for (const arg of args) text += `$${arg.length}\r\n${arg}\r\n`;
    }
    this.#handlers.push(...handlers);
    this.#stream.write([Buffer.from(text, "latin1")]);
  }

  destroy(): void {
    this.#stream.destroy();
  }

  data(bytes: Buffer): void {
    this.#received = this.#received.length === 0 ? bytes : Buffer.concat([this.#received, bytes]);
    let at = 0;
    for (let found = this.#decode(at); found !== undefined; found = this.#decode(at)) {
      at = found.end;
      const handler = this.#handlers.shift();
      if (handler === undefined) throw new Error("received a reply without a pending request");
      handler.replied(found.node);
    }
    this.#received = at === this.#received.length ? noBytes : this.#received.subarray(at);
  }

  close(): void {
    this.isClosed = true;
    const handlers = this.#handlers;
    this.#handlers = [];
    for (const handler of handlers) handler.lost();
  }

  #decode(at: number): ReturnType<typeof decode> {
    return at < this.#received.length ? decode(this.#received, at) : undefined;
  }
}

const noBytes: Buffer = Buffer.alloc(0);

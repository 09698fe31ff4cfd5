/** How the outcome of a call reaches its caller. */
import type { RingcacheError } from "../../base/errors.ts";
import type { DirectRequest } from "../../peers/messages.ts";
import { type Encoding, encodeAnswer, encodeFailure, encodeThrown, RpcStatus } from "./rpc.ts";

/** Exactly one of the methods other than `started` is called, once. */
export interface Reply {
  result(value: unknown): void;
  /** The handler has thrown. */
  thrown(error: unknown): void;
  /** The ring has ended the call. */
  failed(error: RingcacheError): void;
  /** The call hasn't started, and must be sent to the partition's next owner. */
  refused(): void;
  /** The handler is still running while its partition moves, so later calls needn't wait for its outcome. */
  started(): void;
}

/** Where the frames of a reply go. */
export type ReplyTarget = Pick<DirectRequest, "reply" | "replyPartly">;

export class EncodedReply implements Reply {
  readonly #request: ReplyTarget;
  readonly #encoding: Encoding;

  constructor(request: ReplyTarget, encoding: Encoding) {
    this.#request = request;
    this.#encoding = encoding;
  }

  result(value: unknown): void {
    try {
      this.#request.reply(encodeAnswer(RpcStatus.ok, value, this.#encoding));
    } catch (error) {
      this.thrown(error);
    }
  }

  thrown(error: unknown): void {
    this.#request.reply(encodeThrown(error));
  }

  failed(error: RingcacheError): void {
    this.#request.reply(encodeFailure(error));
  }

  refused(): void {
    this.#request.reply(encodeAnswer(RpcStatus.notOwner));
  }

  started(): void {
    this.#request.replyPartly(encodeAnswer(RpcStatus.ok));
  }
}

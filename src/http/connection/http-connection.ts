/**
 * Flow control for the pipelined requests of one HTTP connection. Node's parser emits all requests of a
 * socket read at once, which can be about two thousand. They are queued here while many are in progress or a
 * large response is being sent.
 */

import { type IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Runtime } from "../../base/runtime.ts";
import { isLocalClient } from "../../net/addresses.ts";
import { type BufferBudget, type BufferHolder, unreportedBytesMax } from "../../net/buffer-budget.ts";
import { type Caller, unrestrictedCaller } from "./caller.ts";
import { codingOf } from "./content-coding.ts";
import { isConditional } from "./preconditions.ts";
import { ResponseShare } from "./response-share.ts";

/** The maximum number of concurrent requests per connection. */
const inProgressMax = 64;
/** Reading from the socket pauses when this many requests are queued. */
const waitingMax = 256;
/** After sending this many bytes, a connection yields to the others. */
const sentBytesMax = 1024 * 1024;
/** The approximate memory that Node holds per request. */
const requestBytes = 4 * 1024;

/** A response that notifies its connection when it buffers much unsent data. */
export class HttpResponse<R extends IncomingMessage = IncomingMessage> extends ServerResponse<R> {
  caller: Caller = unrestrictedCaller;
  /** Set if the request arrived while the node was joining: when it stops waiting, on the monotonic clock. */
  joinDeadlineAtMs: number | undefined;
  /** The size of a value that is being sent in chunks. */
  #valueBytes = 0;

  get heldBytes(): number {
    return this.writableLength + this.#valueBytes;
  }

  holdValue(sizeBytes: number): void {
    this.#valueBytes = sizeBytes;
    if (sizeBytes === 0) return;
    const connection = connectionOf(this.req.socket);
    connection.shareOf(this).resize(sizeBytes);
    connection.onResponseGrown();
  }

  override end(...args: unknown[]): this {
    super.end(...(args as []));
    if (this.writableLength > unreportedBytesMax) connectionOf(this.req.socket).onResponseGrown();
    return this;
  }
}

/** The request body that a connection is currently receiving. */
export interface IncomingBody {
  readonly sink: { readonly heldBytes: number };
  /** Responds with OVERLOADED and frees the received data. */
  refuse(): void;
}

const isUnfinished = (res: HttpResponse): boolean => !res.writableEnded;

const connections = new WeakMap<Socket, HttpConnection>();

/** An {@link HttpConnection} must have been created for the socket. */
export function connectionOf(socket: Socket): HttpConnection {
  return connections.get(socket)!;
}

export class HttpConnection implements BufferHolder {
  /** The connection's final response has been chosen, so later requests are not executed. */
  isEnding = false;
  body: IncomingBody | undefined;
  readonly socket: Socket;
  /** Whether the client runs on this machine. */
  readonly isLocal: boolean;
  /** The last `Host` header that passed validation. */
  knownHost: string | undefined;
  /** The size of the last value that was read for this client. */
  lastValueBytes = 0;
  readonly #shares = new Map<HttpResponse, ResponseShare>();
  readonly #runtime: Runtime;
  readonly #budget: BufferBudget;
  readonly #handle: (res: HttpResponse) => void;
  /** Whether a response buffers a lot of data. Later requests wait until it has been sent. */
  #hasLargeResponse = false;
  /** Requests that take several steps or wait for memory, which pipelined requests must not overtake. */
  readonly #barriers: HttpResponse[] = [];
  /** The value of {@link Socket.bytesWritten} when queued requests were last started. */
  #sentBefore = 0;
  /** The responses in progress, in request order. The first ones may already have been sent. */
  #responses: HttpResponse[] = [];
  /** The responses of queued requests, which have not started yet. */
  #waiting: HttpResponse[] = [];

  constructor(runtime: Runtime, socket: Socket, budget: BufferBudget, handle: (res: HttpResponse) => void) {
    this.#runtime = runtime;
    this.socket = socket;
    this.isLocal = isLocalClient(socket);
    this.#budget = budget;
    this.#handle = handle;
    connections.set(socket, this);
    socket.on("close", () => {
      budget.gone(this);
      // Pipelined responses emit no `close`.
      for (const share of this.#shares.values()) share.release();
    });
    this.#deferHalfClose();
  }

  get heldBytes(): number {
    const answers = this.#responses.reduce((sum, answer) => sum + answer.heldBytes, 0);
    return answers + this.#waiting.length * requestBytes + (this.body?.sink.heldBytes ?? 0);
  }

  get movedBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  closeForMemory(): void {
    if (this.body !== undefined) this.body.refuse();
    else this.socket.destroy();
  }

  /** Called when a response buffers enough data to be reported to the buffer budget. */
  onResponseGrown(): void {
    this.#hasLargeResponse = true;
    this.#budget.grown(this);
  }

  shareOf(res: HttpResponse): ResponseShare {
    const known = this.#shares.get(res);
    if (known !== undefined) return known;
    const share = new ResponseShare(this.#budget.clients, res);
    this.#shares.set(res, share);
    if (this.socket.destroyed) share.release();
    res.once("close", () => {
      this.#shares.delete(res);
      share.release();
    });
    return share;
  }

  /** The response to a request in progress. */
  responseTo(req: IncomingMessage): HttpResponse | undefined {
    return this.#responses.find((res) => res.req === req);
  }

  /** Starts no further request until this one has been answered. */
  holdLaterRequests(res: HttpResponse): void {
    this.#barriers.push(res);
  }

  /** Whether the request can be executed again without seeing a later write of this connection. */
  hasOnlyReadsAfter(res: HttpResponse): boolean {
    for (let i = this.#responses.length - 1; i >= 0 && this.#responses[i] !== res; i--)
      if (this.#responses[i]!.req.method !== "GET") return false;
    return true;
  }

  /** The oldest response that has not been fully sent. */
  get nextResponse(): HttpResponse | undefined {
    while (this.#responses[0]?.writableFinished) this.#responses.shift();
    return this.#responses[0] ?? this.#waiting[0];
  }

  get isIdle(): boolean {
    return this.nextResponse === undefined && this.socket.writableLength === 0;
  }

  /** Executes the request now, or queues it until earlier ones have been answered. */
  receive(res: HttpResponse): void {
    if (this.isEnding) return;
    const nextResponse = this.nextResponse;
    const mayBegin = !this.#shouldYield() && !this.#budget.isFreeing;
    if (mayBegin && (nextResponse === undefined || (this.#waiting.length === 0 && this.#hasRoom()))) {
      this.#begin(res);
      return;
    }
    if (this.#waiting.push(res) === 1) this.#beginAfter(nextResponse);
    if (this.#waiting.length < waitingMax) return;
    this.socket.pause();
    this.#budget.grown(this);
  }

  #hasRoom(): boolean {
    if (this.#barriers.some(isUnfinished)) return false;
    const isFree = !this.isEnding && !this.#hasLargeResponse && !this.#shouldYield();
    return isFree && !this.#budget.isFreeing && this.#responses.length < inProgressMax;
  }

  /**
   * A client that reads as fast as the node writes would starve the others, so its next request waits for the
   * next tick.
   */
  #shouldYield(): boolean {
    return this.socket.bytesWritten - this.#sentBefore >= sentBytesMax;
  }

  #begin(res: HttpResponse): void {
    this.#responses.push(res);
    if (this.#barriers.length > 0) this.#barriers.length = 0;
    if (isConditional(res.req) || codingOf(res.req) !== undefined) this.holdLaterRequests(res);
    this.#handle(res);
  }

  #beginWaiting(): void {
    if (this.socket.destroyed) return;
    this.#hasLargeResponse = false;
    this.#sentBefore = this.socket.bytesWritten;
    while (this.#waiting.length > 0 && this.#hasRoom()) this.#begin(this.#waiting.shift()!);
    if (this.#waiting.length === 0) this.socket.resume();
    else if (!this.isEnding) this.#beginAfter(this.nextResponse);
  }

  /**
   * Starts the queued requests once `nextResponse` has closed. They start in a new tick, because a response can be
   * sent and closed in the tick that produced it.
   */
  #beginAfter(nextResponse: HttpResponse | undefined): void {
    const begin = (): void => this.#runtime.soon(() => this.#beginWaiting());
    if (nextResponse === undefined || nextResponse === this.#waiting[0]) begin();
    else nextResponse.once("close", begin);
  }

  /**
   * Supports clients that half-close after their request and wait for the response. Node would close its side
   * immediately, so the `end` event is withheld from it until all requests have been answered.
   */
  #deferHalfClose(): void {
    const { socket } = this;
    const listeners = socket.listeners("end");
    socket.removeAllListeners("end");
    const end = (): void => {
      if (!socket.destroyed) for (const listener of listeners) Reflect.apply(listener, socket, []);
    };
    socket.on("end", () => {
      const last = this.#waiting.at(-1) ?? (this.nextResponse && this.#responses.at(-1));
      // Don't wait for an incomplete request, because the rest of it can no longer arrive.
      if (last?.req.complete) last.once("close", end);
      else end();
    });
  }
}

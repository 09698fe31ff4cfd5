/**
 * One client's connection: which of its requests are to be answered yet. Node's parser gives all requests of a packet at once, some two
 * thousand; here they wait for one another once many are under way, or a large answer is.
 */
import { type IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Runtime } from "../../base/runtime.ts";
import { isOfThisMachine } from "../../net/addresses.ts";
import { type BufferBudget, type BufferHolder, unreportedBytesMax } from "../../net/buffer-budget.ts";
import { anybody, type Caller } from "./caller.ts";
import { codingOf } from "./content-coding.ts";
import { isConditional } from "./preconditions.ts";

/** Requests of one connection that are carried out at the same time. */
const underWayMax = 64;
/** With more requests waiting, the client isn't read from. */
const waitingMax = 256;
/** Once a connection has been sent so much, others get a turn. */
const sentBytesMax = 1024 * 1024;
/** What Node has for each: about so much. */
const requestBytes = 4 * 1024;

/** Tells its connection when much of it waits for the client. */
export class HttpAnswer<R extends IncomingMessage = IncomingMessage> extends ServerResponse<R> {
  /** Who has asked. */
  caller: Caller = anybody;
  /** Of a value that is being sent piece by piece. */
  #valueBytes = 0;

  get heldBytes(): number {
    return this.writableLength + this.#valueBytes;
  }

  holdValue(sizeBytes: number): void {
    this.#valueBytes = sizeBytes;
    if (sizeBytes > 0) connectionOf(this.req.socket).answerGrown();
  }

  override end(...args: unknown[]): this {
    super.end(...(args as []));
    if (this.writableLength > unreportedBytesMax) connectionOf(this.req.socket).answerGrown();
    return this;
  }
}

/** What a connection is just receiving. */
export interface Receiving {
  readonly sink: { readonly heldBytes: number };
  /** Answers with OVERLOADED, and gives back what was received. */
  refuse(): void;
}

const connections = new WeakMap<Socket, HttpConnection>();

/** Of a socket for which an {@link HttpConnection} was made. */
export function connectionOf(socket: Socket): HttpConnection {
  return connections.get(socket)!;
}

export class HttpConnection implements BufferHolder {
  /** Its last answer is decided: requests that come in behind it are not carried out. */
  isEnding = false;
  body: Receiving | undefined;
  readonly socket: Socket;
  /** Its client runs on the same machine. */
  readonly isLocal: boolean;
  /** What its requests call this node, once that was found to be right. */
  knownHost: string | undefined;
  readonly #runtime: Runtime;
  readonly #budget: BufferBudget;
  readonly #handle: (res: HttpAnswer) => void;
  /** What comes after it waits until it has been sent. */
  #hasLargeAnswer = false;
  /** A request that takes several steps, which pipelined requests must not overtake. */
  #barrier: HttpAnswer | undefined;
  /** Of {@link Socket.bytesWritten}, when waiting requests were begun last. */
  #sentBefore = 0;
  /** Those under way, in their order; the first ones may have been sent meanwhile. */
  #answers: HttpAnswer[] = [];
  /** Those whose requests are yet to be carried out. */
  #waiting: HttpAnswer[] = [];

  constructor(runtime: Runtime, socket: Socket, budget: BufferBudget, handle: (res: HttpAnswer) => void) {
    this.#runtime = runtime;
    this.socket = socket;
    this.isLocal = isOfThisMachine(socket);
    this.#budget = budget;
    this.#handle = handle;
    connections.set(socket, this);
    socket.on("close", () => budget.gone(this));
    this.#outliveClientsEnd();
  }

  get heldBytes(): number {
    const answers = this.#answers.reduce((sum, answer) => sum + answer.heldBytes, 0);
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

  /** More of an answer waits than need be known of every connection. */
  answerGrown(): void {
    this.#hasLargeAnswer = true;
    this.#budget.grown(this);
  }

  /** The next answer that the client is owed. */
  get owed(): HttpAnswer | undefined {
    while (this.#answers[0]?.writableFinished) this.#answers.shift();
    return this.#answers[0] ?? this.#waiting[0];
  }

  get isIdle(): boolean {
    return this.owed === undefined && this.socket.writableLength === 0;
  }

  /** Has the request carried out, at once or when those before it have been answered. */
  receive(res: HttpAnswer): void {
    if (this.isEnding) return;
    const owed = this.owed;
    const mayBegin = !this.#hasSentMuch() && !this.#budget.isFreeing;
    if (mayBegin && (owed === undefined || (this.#waiting.length === 0 && this.#hasRoom()))) {
      this.#begin(res);
      return;
    }
    if (this.#waiting.push(res) === 1) this.#beginAfter(owed);
    if (this.#waiting.length < waitingMax) return;
    this.socket.pause();
    this.#budget.grown(this);
  }

  #hasRoom(): boolean {
    if (this.#barrier?.writableEnded === false) return false;
    const isFree = !this.isEnding && !this.#hasLargeAnswer && !this.#hasSentMuch();
    return isFree && !this.#budget.isFreeing && this.#answers.length < underWayMax;
  }

  /** A client that reads as fast as this node writes would keep it from everybody else: its next request waits for the next turn. */
  #hasSentMuch(): boolean {
    return this.socket.bytesWritten - this.#sentBefore >= sentBytesMax;
  }

  #begin(res: HttpAnswer): void {
    this.#answers.push(res);
    this.#barrier = isConditional(res.req) || codingOf(res.req) !== undefined ? res : undefined;
    this.#handle(res);
  }

  #beginWaiting(): void {
    if (this.socket.destroyed) return;
    this.#hasLargeAnswer = false;
    this.#sentBefore = this.socket.bytesWritten;
    while (this.#waiting.length > 0 && this.#hasRoom()) this.#begin(this.#waiting.shift()!);
    if (this.#waiting.length === 0) this.socket.resume();
    else if (!this.isEnding) this.#beginAfter(this.owed);
  }

  /** In a turn of its own: an answer may be sent, and closed, in the one in which it was given. */
  #beginAfter(owed: HttpAnswer | undefined): void {
    const begin = (): void => this.#runtime.soon(() => this.#beginWaiting());
    if (owed === undefined || owed === this.#waiting[0]) begin();
    else owed.once("close", begin);
  }

  /**
   * A client may end its side once it has sent its request, and wait for the answer. Node would end the other side at once; so it
   * hears of it when everything has been answered.
   */
  #outliveClientsEnd(): void {
    const { socket } = this;
    const listeners = socket.listeners("end");
    socket.removeAllListeners("end");
    const end = (): void => {
      if (!socket.destroyed) for (const listener of listeners) Reflect.apply(listener, socket, []);
    };
    socket.on("end", () => {
      const last = this.#waiting.at(-1) ?? (this.owed && this.#answers.at(-1));
      // A request that isn't complete never will be.
      if (last?.req.complete) last.once("close", end);
      else end();
    });
  }
}

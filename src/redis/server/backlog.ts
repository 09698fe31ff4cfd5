/**
 * Accounts for the memory that a node holds for one Redis client: its requests, its transaction, and its
 * unread replies and messages.
 */
import { type BufferHolder, unreportedBytesMax } from "../../net/buffer-budget.ts";
import type { Session, SharedMessage } from "../execution/session.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import type { CallQueue } from "./call-queue.ts";

type Client = Session & { readonly socket: ClientSocket };

export class Backlog implements BufferHolder {
  readonly #session: Client;
  readonly #calls: CallQueue;
  /** The shared messages being sent, in order. */
  readonly #messages: SharedMessage[] = [];
  #isReported = false;

  constructor(session: Client, calls: CallQueue) {
    this.#session = session;
    this.#calls = calls;
    session.socket.on("close", () => session.context.budget.gone(this));
  }

  get heldBytes(): number {
    const { receivedBytes, tracking, transaction, unsentBytes, subscribedBytes, watchedBytes } =
      this.#session;
    let sum = receivedBytes + this.#calls.sizeBytes + this.#calls.measure() + unsentBytes;
    sum += (transaction?.sizeBytes ?? 0) + subscribedBytes + watchedBytes + (tracking?.prefixBytes ?? 0);
    for (const { bytes, holders } of this.#messages) sum -= bytes.length - bytes.length / holders;
    return sum;
  }

  get movedBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.#session.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  /** Sends the reason to the client if it is reading its replies. */
  closeForMemory(): void {
    this.#session.closeForMemory();
  }

  /** Disconnects a client that has exceeded its output buffer limit. */
  overflow(): void {
    const { context, id: client, unsentBytes: unsent } = this.#session;
    context.log.warn(
      { event: "redis-output", client, unsent },
      "disconnected a Redis client that isn't reading its replies",
    );
    this.#session.destroy();
  }

  /** Reports a large backlog to the buffer budget. Call it once per tick. */
  reportUsage(): void {
    const isLarge = this.heldBytes > unreportedBytesMax;
    if (isLarge) this.#session.context.budget.grown(this);
    else if (this.#isReported) this.#session.context.budget.gone(this);
    this.#isReported = isLarge;
  }

  /** Sends the message without copying it, after earlier writes to the socket. */
  send(message: SharedMessage, written: () => void): void {
    message.holders++;
    this.#messages.push(message);
    this.#session.socket.write(message.bytes, () => {
      message.holders--;
      this.#messages.shift();
      written();
    });
  }
}

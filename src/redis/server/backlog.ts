/** What a node holds for one client of the Redis door: its requests, its transaction, the replies and messages that it hasn't read. */
import { type BufferHolder, unreportedBytesMax } from "../../net/buffer-budget.ts";
import type { Session, SharedMessage } from "../execution/session.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import type { CallQueue } from "./call-queue.ts";

type Client = Session & { readonly socket: ClientSocket };

export class Backlog implements BufferHolder {
  readonly #session: Client;
  readonly #calls: CallQueue;
  /** In their order. */
  readonly #messages: SharedMessage[] = [];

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

  /** Tells the client why if it reads its replies. */
  closeForMemory(): void {
    this.#session.closeForMemory();
  }

  /** It has more unsent than one client may have. */
  overflow(): void {
    const { context, id: client, unsentBytes: unsent } = this.#session;
    context.log.warn(
      { event: "redis-output", client, unsent },
      "disconnected a Redis client that isn't reading its replies",
    );
    this.#session.destroy();
  }

  /** To be called once a turn. */
  look(): void {
    if (this.heldBytes > unreportedBytesMax) this.#session.context.budget.grown(this);
  }

  /** Sends it without a copy, behind what was written to the socket before. */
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

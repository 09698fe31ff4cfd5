/** Tells another node which channels have lost messages on the way to it, so that it can disconnect their subscribers. */
import { RequestType } from "./batch.ts";
import { type Publication, topicKey } from "./topics.ts";

/** Beyond this, all channels count as affected. The receiver matches each one against all its patterns. */
const topicsMax = 16;

/** Topic keys; null for all topics. */
export type Loss = readonly string[] | null;

export class LostTopics {
  readonly #send: (request: Buffer, answered: () => void) => void;
  readonly #keys = new Set<string>();
  #isSending = false;

  /** `send` retries until the receiver answers. */
  constructor(send: (request: Buffer, answered: () => void) => void) {
    this.#send = send;
  }

  add({ channel, isShard }: Publication): void {
    if (this.#keys.size <= topicsMax)
      this.#keys.add(topicKey(isShard ? "shards" : "channels", channel.toString("latin1")));
    if (!this.#isSending) this.#report();
  }

  #report(): void {
    this.#isSending = this.#keys.size > 0;
    if (!this.#isSending) return;
    const loss: Loss = this.#keys.size > topicsMax ? null : [...this.#keys];
    this.#keys.clear();
    this.#send(Buffer.concat([Uint8Array.of(RequestType.loss), Buffer.from(JSON.stringify(loss))]), () =>
      this.#report(),
    );
  }
}

/**
 * Holds the requests of an inbound connection until its peer is recognized. The handshake proves only that the peer has
 * the cluster secret, which a copy of the coordination store contains too.
 *
 * An unknown peer loses the whole connection. If single requests were refused, a later one could overtake their retries.
 */
import type { LinkContext } from "./context.ts";
import type { Requests } from "./requests.ts";

interface HeldRequest {
  readonly kind: number;
  readonly callId: number;
  readonly payload: Buffer;
}

export class RequestGate {
  readonly #context: LinkContext;
  readonly #requests: Requests;
  readonly #refuse: () => void;
  #isOpen = false;
  #held: HeldRequest[] = [];
  #heldBytes = 0;

  /** `refuse` must close the connection and call {@link stop}. */
  constructor(context: LinkContext, requests: Requests, refuse: () => void) {
    this.#context = context;
    this.#requests = requests;
    this.#refuse = refuse;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  request(kind: number, callId: number, payload: Buffer): void {
    if (this.#isRecognized() || this.#context.access.publicKinds.includes(kind))
      this.#requests.request(kind, callId, payload);
    else this.#hold(kind, callId, payload);
  }

  /** Notices may be lost, so they aren't held. */
  notice(kind: number, payload: Buffer): void {
    if (this.#isRecognized()) this.#requests.notice(kind, payload);
  }

  /** Discards the held requests. */
  stop(): void {
    this.#held = [];
    this.#heldBytes = 0;
  }

  /** Stays false while requests are held, so that none overtakes them. */
  #isRecognized(): boolean {
    this.#isOpen ||= this.#held.length === 0 && this.#context.access.knows(this.#requests.from);
    return this.#isOpen;
  }

  #hold(kind: number, callId: number, payload: Buffer): void {
    const { inFlightCallsMax, queuedBytesMax } = this.#context;
    if (this.#held.length >= inFlightCallsMax || this.#heldBytes + payload.length > queuedBytesMax) {
      this.#refuse();
      return;
    }
    this.#heldBytes += payload.length;
    // The payload is copied, because the receive buffer may be reused.
    if (this.#held.push({ kind, callId, payload: Buffer.from(payload) }) === 1) void this.#decide();
  }

  async #decide(): Promise<void> {
    const held = this.#held;
    this.#isOpen = await this.#context.access.lookUp(this.#requests.from);
    for (const { kind, callId, payload } of held) {
      // The connection has closed, possibly because of the previous request.
      if (this.#held !== held) return;
      if (this.#isOpen) this.#requests.request(kind, callId, payload);
      else this.#refuse();
    }
    this.stop();
  }
}

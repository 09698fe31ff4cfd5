/** The buffer memory of one large HTTP request or response. It is held until the response has been sent. */
import type { ServerResponse } from "node:http";
import { Claim, type Claimant, Share, type TransferAdmission } from "../../net/admission.ts";

export class ResponseShare implements Claimant {
  readonly #admission: TransferAdmission;
  readonly #res: ServerResponse;
  readonly #share = new Share(this);
  #then: (() => void) | undefined;
  #isForValue = false;
  #isReleased = false;

  constructor(admission: TransferAdmission, res: ServerResponse) {
    this.#admission = admission;
    this.#res = res;
  }

  get movedBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.#res.req.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  get isExecuting(): boolean {
    return this.#res.req.complete && !this.#res.headersSent;
  }

  /** A pipelined response has no socket until the earlier ones have been sent. */
  get isDraining(): boolean {
    return this.#res.headersSent && this.#res.socket !== null;
  }

  get expectedBytes(): number {
    return this.#isForValue && !this.#res.headersSent ? this.#share.bytes : 0;
  }

  /** If it returns false, `then` is called once there is memory, unless the client has disconnected. */
  claim(purpose: "body" | "value", sizeBytes: number, then: () => void): boolean {
    if (this.#isReleased) return false;
    this.#isForValue = purpose === "value";
    const isGranted = this.#admission.claim(
      this.#share,
      sizeBytes,
      this.#share.bytes > 0 ? Claim.rest : Claim.request,
    );
    this.#then = isGranted ? undefined : then;
    return isGranted;
  }

  /** Counts what the response really holds. */
  resize(sizeBytes: number): void {
    if (!this.#isReleased) this.#admission.resize(this.#share, sizeBytes);
  }

  admitted(): void {
    this.#then?.();
  }

  release(): void {
    this.#isReleased = true;
    this.#then = undefined;
    this.#admission.release(this.#share);
  }
}

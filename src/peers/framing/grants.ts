/** The receiver's side of `flow-control.ts`, for either the requests or the replies of one connection. */
import { RingcacheError } from "../../base/errors.ts";
import { Claim, Share, type TransferAdmission } from "../../net/admission.ts";
import { payloadSizeBytesMax } from "./frames.ts";

/** Twice the most calls that a link can have in flight. */
const sharesMax = 2 ** 17;

export interface GrantsOptions {
  readonly admission: TransferAdmission;
  readonly claim: Claim;
  isExecuting(): boolean;
  grant(callId: number): void;
  stillWaiting(): void;
}

export class Grants {
  readonly #options: GrantsOptions;
  /** By call id. A call has several if its answer comes in parts. */
  readonly #shares = new Map<number, Share[]>();
  #count = 0;

  constructor(options: GrantsOptions) {
    this.#options = options;
  }

  /** Throws FRAME_INVALID. */
  offered(callId: number, offer: Buffer): void {
    const sizeBytes = offer.length === 4 ? offer.readUInt32BE() : 0;
    if (sizeBytes === 0 || sizeBytes > payloadSizeBytesMax || this.#count >= sharesMax)
      throw new RingcacheError("FRAME_INVALID", `an offer of ${sizeBytes} bytes is unexpected or too large`);
    const { admission, claim, isExecuting, grant, stillWaiting } = this.#options;
    const share = new Share({
      movedBytes: 0,
      get isExecuting() {
        return isExecuting();
      },
      isDraining: claim === Claim.reply,
      expectedBytes: 0,
      admitted: () => grant(callId),
      stillWaiting,
    });
    this.#shares.set(callId, [...(this.#shares.get(callId) ?? []), share]);
    this.#count++;
    if (admission.claim(share, sizeBytes, claim)) grant(callId);
  }

  /** Frees the share of a partial reply, if it has one. */
  partArrived(callId: number, sizeBytes: number): void {
    const shares = this.#count === 0 ? undefined : this.#shares.get(callId);
    const i = shares?.findIndex(({ bytes }) => bytes === sizeBytes) ?? -1;
    if (i >= 0) this.#release(shares!.splice(i, 1));
  }

  callEnded(callId: number): void {
    if (this.#shares.size === 0) return;
    this.#release(this.#shares.get(callId) ?? []);
    this.#shares.delete(callId);
  }

  close(): void {
    for (const callId of this.#shares.keys()) this.callEnded(callId);
  }

  #release(shares: readonly Share[]): void {
    this.#count -= shares.length;
    for (const share of shares) this.#options.admission.release(share);
  }
}

/**
 * Flow control for the large requests and replies of clients' operations. A node never stops reading a peer link, because
 * heartbeats and acknowledgements share it. Instead the sender *offers* a large payload, and holds it until the receiver
 * has memory and *grants* it.
 */
import type { TransferAdmission } from "../../net/admission.ts";

/** Kinds of notice frames. Unlike other notices they are sent at once, and carry the id of a call. */
export const FlowNotice = {
  /** The payload is the u32 size of what is offered. */
  requestOffer: 251,
  replyOffer: 252,
  requestGrant: 253,
  replyGrant: 254,
  /** A call of the receiver is waiting for memory. */
  delay: 255,
} as const;

export interface FlowControl {
  /**
   * The kinds of calls whose requests are offered, and of those whose replies are. None may be ordered. The link takes
   * ownership of their large immutable payloads, and frees them once they are sent.
   */
  readonly requestKinds: readonly number[];
  readonly replyKinds: readonly number[];
  /** These must differ, or two nodes that are full of requests for each other would deadlock. */
  readonly requests: TransferAdmission;
  readonly replies: TransferAdmission;
  /** Whether granted requests may be waiting for a lock, whose holder may in turn need a grant. */
  isBlocked(): boolean;
  /** Called repeatedly while a call of this node waits for memory, here or on its peer. */
  delayed(): void;
}

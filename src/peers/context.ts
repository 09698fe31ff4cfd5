/** Configuration and services shared by all links of a node. */

import type { Runtime } from "../base/runtime.ts";
import type { Protocols } from "../config/release.ts";
import type { Log } from "../telemetry/log.ts";
import type { Carrier } from "./carrier.ts";
import type { FlowControl } from "./framing/flow-control.ts";
import type {
  DirectRequest,
  LinkEvent,
  NoticeHandler,
  NoticeSource,
  PeerAccess,
  PeerAddress,
  PeerIdentity,
  RequestHandler,
} from "./messages.ts";
import type { Protections } from "./protection.ts";
import type { SilenceWatch } from "./silence.ts";
import type { LinkSecrets, Transport } from "./transport.ts";

export interface LinkContext extends LinkSecrets {
  readonly runtime: Runtime;
  readonly transport: Transport;
  readonly log: Log;
  readonly protections: Protections;
  readonly access: PeerAccess;
  readonly self: PeerIdentity;
  /** The protocol versions that this node supports. */
  readonly protocols: Protocols;
  /** Indexed by request kind. */
  readonly handlers: readonly (RequestHandler<DirectRequest> | undefined)[];
  readonly noticeSources: readonly { readonly kind: number; readonly take: NoticeSource }[];
  readonly noticeHandlers: ReadonlyMap<number, NoticeHandler>;
  /** Limit on unanswered calls, per link and direction. */
  readonly inFlightCallsMax: number;
  /** Limit on a connection's send queue. Calls are rejected beyond it; replies may use the same amount again. */
  readonly queuedBytesMax: number;
  /** Requests of these kinds arrive in the order in which they were made, large ones too. */
  readonly orderedKinds: readonly number[];
  readonly transientKinds: readonly number[];
  /** Absent on a ring without a cache. */
  flowControl?: FlowControl;
  /** Redials a link that has pending calls but has received nothing for too long. */
  readonly silence: SilenceWatch;
  /** Covers both connecting and the handshake. */
  readonly connectTimeoutMs: number;
  /** Returns an unused connection dialed by `peer` that should carry this node's calls to it, if there is one. */
  carrierFrom(peer: PeerIdentity): Carrier | undefined;
  linkEvent(peer: PeerAddress, event: LinkEvent): void;
}

/** What every link of a node shares. */

import type { Runtime } from "../base/runtime.ts";
import type { Protocols } from "../config/release.ts";
import type { Log } from "../telemetry/log.ts";
import type { Carrier } from "./carrier.ts";
import type {
  DirectRequest,
  LinkEvent,
  NoticeHandler,
  NoticeSource,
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
  readonly self: PeerIdentity;
  /** What this node speaks. */
  readonly protocols: Protocols;
  /** By kind. */
  readonly handlers: readonly (RequestHandler<DirectRequest> | undefined)[];
  readonly noticeSources: readonly { readonly kind: number; readonly take: NoticeSource }[];
  readonly noticeHandlers: ReadonlyMap<number, NoticeHandler>;
  /** Per link and direction: calls that have not been answered. */
  readonly inFlightCallsMax: number;
  /** Per connection: bytes that wait to be handed to the network. Calls are refused beyond it; replies may add as many. */
  readonly queuedBytesMax: number;
  /** Requests of these kinds arrive in the order in which they were made, large ones too. */
  readonly orderedKinds: readonly number[];
  readonly briefKinds: readonly number[];
  /** A link on which calls wait and nothing comes in for long is dialed anew. */
  readonly silence: SilenceWatch;
  /** For connecting and the handshake together. */
  readonly connectTimeoutMs: number;
  /** A connection that this peer made and that this node's calls to it are to go over, if there is one that nobody uses. */
  carrierFrom(peer: PeerIdentity): Carrier | undefined;
  linkEvent(peer: PeerAddress, event: LinkEvent): void;
}

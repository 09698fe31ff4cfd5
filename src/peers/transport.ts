import type { KeyObject } from "node:crypto";
import type { LinkProtection } from "../config/release.ts";
import type { CertificateExpiry } from "../net/tls/expiry.ts";

/**
 * Byte streams between nodes, as TCP gives them: ordered, reliable while open, closed as a whole. `tcp.ts` is the
 * real one; the simulator has its own.
 */

export interface StreamHandlers {
  /** The other side has accepted a connection that still needs a TLS handshake before it opens. */
  accepted?(): void;
  /** The stream is open; only for streams that this side connected. */
  open?(): void;
  /** The bytes are never written to again, so views of them may be kept. */
  data(bytes: Buffer): void;
  /** Called exactly once, even if the stream never opened. */
  close(reason: CloseReason): void;
}

export interface CloseReason {
  /** True if the connection was refused: no process listens there, or a firewall rejected it. */
  readonly refused: boolean;
  /**
   * Absent if this side closed the stream, or if the other side closed it cleanly, as the kernel does when a
   * process exits.
   */
  readonly error: Error | undefined;
}

export interface ByteStream {
  /**
   * Queues the parts in order, as one write. They must not be modified until `written` is called or
   * `queuedBytes` is 0. `written` is called asynchronously, and possibly never if the stream closes first. It
   * adds overhead, so pass it only when needed.
   */
  write(parts: readonly Buffer[], written?: () => void): void;
  /** Bytes that were written and have not yet been handed to the network. */
  readonly queuedBytes: number;
  /** Stops reading until {@link resume}. Data that was already read may still be delivered. */
  pause(): void;
  resume(): void;
  /** Closes after what was written has been sent. */
  end(): void;
  /** Closes immediately with a reset, so that the peer doesn't conclude that this process has exited. */
  destroy(): void;
  /** The remote address, for logs and error messages. */
  readonly remote: string;
  /** Known when the first bytes come in, or the stream is open; absent: `plain`. */
  readonly protection?: LinkProtection;
  /** Whether the other side's certificate names one of these; absent: there are no certificates. */
  isCertifiedAs?(names: readonly string[]): boolean;
}

/** The credentials shared by the nodes of a cluster. */
export interface LinkSecrets {
  readonly platform: string;
  /** Outbound connections use the first secret. Inbound connections may use any. */
  readonly secrets: readonly KeyObject[];
}

export interface ConnectSecurity extends LinkSecrets {
  readonly protection: LinkProtection;
  /** The peer's certificate must contain one of these names. */
  readonly names: readonly string[];
}

export interface Listener {
  readonly host: string;
  /** The actual port, also when 0 was asked for. */
  readonly port: number;
  close(): Promise<void>;
}

export interface Transport {
  /**
   * This node's configured link protection. If absent, the transport supports only plaintext, and ignores the
   * `secrets` and `wanted` arguments.
   */
  readonly protection?: LinkProtection;
  /** Returns the current secrets. If present, they override the cluster secret in the coordination store. */
  readonly secrets?: (() => readonly KeyObject[]) | undefined;
  /** Expiry dates of the node's TLS certificates, which its HTTP and Redis servers use too. */
  certificates?(): readonly CertificateExpiry[];
  /** Throws PORT_UNUSABLE. `accept` returns the handlers of the stream that came in. */
  listen(
    host: string,
    port: number,
    accept: (stream: ByteStream) => StreamHandlers,
    secrets?: () => LinkSecrets,
  ): Promise<Listener>;
  connect(host: string, port: number, handlers: StreamHandlers, wanted?: ConnectSecurity): ByteStream;
}

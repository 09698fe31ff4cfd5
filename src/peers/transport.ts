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
  /** Called exactly once, also when the stream never opened. `refused`: nobody listens at that address. */
  close(reason: CloseReason): void;
}

export interface CloseReason {
  /** True if the answer was that no process listens there. It may come from a firewall. */
  readonly refused: boolean;
  /** Absent if this side closed the stream, or the other side ended it in the regular way, as a machine does for a process that is over. */
  readonly error: Error | undefined;
}

export interface ByteStream {
  /**
   * Queues the parts in order, as one write. They must stay as they are until `written` is called or `queuedBytes` is 0. `written` is
   * called in a later turn or tick, and maybe never if the stream closes before. It costs something: give it only if you wait for it.
   */
  write(parts: readonly Buffer[], written?: () => void): void;
  /** Bytes that were written and have not yet been handed to the network. */
  readonly queuedBytes: number;
  /** Reads nothing more until {@link resume}, but what was read may still come. */
  pause(): void;
  resume(): void;
  /** Closes after what was written has been sent. */
  end(): void;
  /** Closes at once, and the other side is told of a failure: it mustn't take a process that lives for one that is over. */
  destroy(): void;
  /** Where the other side is, for messages. */
  readonly remote: string;
  /** Known when the first bytes come in, or the stream is open; absent: `plain`. */
  readonly protection?: LinkProtection;
  /** Whether the other side's certificate names one of these; absent: there are no certificates. */
  isCertifiedAs?(names: readonly string[]): boolean;
}

/** What the nodes of a platform know, and nobody else. */
export interface LinkSecrets {
  readonly platform: string;
  /** Connections are made with the first; any of them opens one from the other side. */
  readonly secrets: readonly KeyObject[];
}

export interface Wanted extends LinkSecrets {
  readonly protection: LinkProtection;
  /** The other side's certificate has to have one of them. */
  readonly names: readonly string[];
}

export interface Listener {
  readonly host: string;
  /** The actual port, also when 0 was asked for. */
  readonly port: number;
  close(): Promise<void>;
}

export interface Transport {
  /** How this node wants its links protected; absent: it knows only plain ones, and heeds neither secrets nor what is wanted. */
  readonly protection?: LinkProtection;
  /** In place of the platform's secret, as they are now; absent: that one. */
  readonly secrets?: (() => readonly KeyObject[]) | undefined;
  /** Of the node's TLS files, which its HTTP and Redis servers use too. */
  certificates?(): readonly CertificateExpiry[];
  /** Throws PORT_UNUSABLE. `accept` returns the handlers of the stream that came in. */
  listen(
    host: string,
    port: number,
    accept: (stream: ByteStream) => StreamHandlers,
    secrets?: () => LinkSecrets,
  ): Promise<Listener>;
  connect(host: string, port: number, handlers: StreamHandlers, wanted?: Wanted): ByteStream;
}

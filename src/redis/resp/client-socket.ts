/** What the door needs of a client's connection, and of what accepts connections. Node's `Socket` and `Server` fit; so do those of the simulator. */
import { Server } from "node:net";
import { Server as TlsServer } from "node:tls";
import type { PortServer } from "../../net/listening.ts";
import { type SecurePortOptions, securePort, serverOptions } from "../../net/tls/secure-port.ts";
import type { Output } from "./writer.ts";

export interface ClientSocket extends Output {
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  on(name: "data", listener: (chunk: Buffer) => void): unknown;
  /** `end`: the client sends no more. `close` follows on `error`. */
  on(name: "end" | "error" | "close", listener: () => void): unknown;
  isPaused(): boolean;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
}

/** Makes what accepts the connections of one port. */
export type CreateServer = (accept: (socket: ClientSocket) => void) => PortServer;

/** A client that has sent its last request still gets its replies: so a connection may be half open. */
const tcpOptions = { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 };

export const tcpServer: CreateServer = (accept) => new Server(tcpOptions, accept);

export function tlsServer(options: Omit<SecurePortOptions, "door">): CreateServer {
  return (accept) =>
    securePort(new TlsServer({ ...tcpOptions, ...serverOptions(options.tls) }, accept), {
      ...options,
      door: "redis",
    });
}

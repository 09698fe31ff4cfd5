/**
 * The socket and listener interfaces that the Redis server needs. The simulator has its own implementations.
 */
import { Server } from "node:net";
import { Server as TlsServer } from "node:tls";
import type { PortServer } from "../../net/listening.ts";
import { type SecurePortOptions, securePort, serverOptions } from "../../net/tls/secure-port.ts";
import { ResetTolerantSocket } from "./reset-tolerant-socket.ts";
import type { Output } from "./writer.ts";

export interface ClientSocket extends Output {
  /** The client has left, so replies are discarded. Its last requests may still arrive. */
  readonly hasLeft?: boolean;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  on(name: "data", listener: (chunk: Buffer) => void): unknown;
  /** `end`: the client has finished sending. */
  on(name: "end" | "close", listener: () => void): unknown;
  isPaused(): boolean;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
}

/** Creates the listener for one port. */
export type CreateServer = (accept: (socket: ClientSocket) => void) => PortServer;

/** Connections may be half-open, so that a client that has finished sending still gets its replies. */
const tcpOptions = { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 };

export const tcpServer: CreateServer = (accept) =>
  new Server(tcpOptions, (socket) => accept(new ResetTolerantSocket(socket)));

export function tlsServer(options: Omit<SecurePortOptions, "api">): CreateServer {
  return (accept) => {
    const server = new TlsServer({ ...tcpOptions, ...serverOptions(options.tls) }, (socket) =>
      accept(new ResetTolerantSocket(socket)),
    );
    return securePort(server, { ...options, api: "redis" });
  };
}

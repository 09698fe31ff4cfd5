/** The TCP and TLS servers that accept Redis clients. */

import { Server } from "node:net";
import { Server as TlsServer } from "node:tls";
import { type SecurePortOptions, securePort, serverOptions } from "../../net/tls/secure-port.ts";
import type { CreateServer } from "./client-socket.ts";
import { ResetTolerantSocket } from "./reset-tolerant-socket.ts";

/** Connections may be half-open, so that a client that has finished sending still gets its replies. */
export const tcpOptions = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: 60_000,
} as const;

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

/**
 * A TLS listener. Certificates are reloaded without affecting open connections. Pending handshakes are
 * limited in number and duration, because the server's connection limit doesn't cover them yet.
 */

import type { Socket } from "node:net";
import type { Server, TlsOptions } from "node:tls";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import { clientAddress } from "../addresses.ts";
import type { PortServer } from "../listening.ts";
import type { Certificates } from "./certificates.ts";
import type { LiveFiles } from "./live-files.ts";

/**
 * Client certificate policy. `none`: not requested. `request`: optional, but must be valid if presented.
 * `require`: mandatory.
 */
export const clientAuths = ["none", "request", "require"] as const;
export type ClientAuth = (typeof clientAuths)[number];

export interface ServerTls {
  readonly certificates: LiveFiles<Certificates>;
  readonly clientAuth: ClientAuth;
}

const handshakeTimeout = 5_000;
/** Beyond this, the oldest pending handshake is dropped. */
const handshakesMax = 256;
const logEveryMs = 60_000;

/** Options for a server that is then passed to {@link securePort}. */
export function serverOptions({ certificates, clientAuth }: ServerTls): TlsOptions {
  return {
    ...certificates.value,
    handshakeTimeout,
    requestCert: clientAuth !== "none",
    rejectUnauthorized: clientAuth === "require",
  };
}

export interface SecurePortOptions {
  readonly api: "http" | "redis";
  readonly tls: ServerTls;
  readonly runtime: Runtime;
  readonly log: Log;
}

/** Adapts a TLS server for use by a `ClientListener`. */
export function securePort(server: Server, options: SecurePortOptions): PortServer {
  const { tls } = options;
  const endHandshakes = boundHandshakes(server);
  logFailures(server, options);
  tls.certificates.onChange((certificates) => server.setSecureContext(certificates));
  server.on("secureConnection", (socket) => {
    // Until version 26, Node leaves a connection open after receiving invalid TLS data.
    socket.on("error", () => socket.destroy());
    // When certificates are optional, Node accepts an untrusted one.
    const isRefused = tls.clientAuth === "request" && !socket.authorized;
    if (isRefused && socket.getPeerX509Certificate() !== undefined) socket.destroy();
  });
  return {
    listen: (where, listening) => server.listen(where, listening),
    address: () => server.address(),
    close(closed) {
      server.close(closed);
      endHandshakes();
    },
    on: (name, listener) => server.on(name, listener),
    once: (name, listener) => server.once(name, listener),
    off: (name, listener) => server.off(name, listener),
  };
}

/** Returns a function that aborts all pending handshakes. */
function boundHandshakes(server: Server): () => void {
  /** Keyed by remote address, because Node uses different socket objects before and after the handshake. */
  const pending = new Map<string, Socket>();
  const origin = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  server.on("connection", (socket) => {
    const from = origin(socket);
    pending.set(from, socket);
    socket.on("close", () => {
      if (pending.get(from) === socket) pending.delete(from);
    });
    if (pending.size <= handshakesMax) return;
    const [oldest] = pending.values();
    oldest!.destroy();
  });
  server.on("secureConnection", (socket) => pending.delete(origin(socket)));
  return () => {
    for (const socket of [...pending.values()]) socket.destroy();
  };
}

/** `reason` is OpenSSL's message, without its source file names. */
interface TlsError extends NodeJS.ErrnoException {
  readonly reason?: string;
}

const plainCodes = new Set(["ERR_SSL_HTTP_REQUEST", "ERR_SSL_WRONG_VERSION_NUMBER"]);

/** Logs failed handshakes for the operator, because the client learns little about the cause. */
function logFailures(server: Server, { api, runtime, log }: SecurePortOptions): void {
  const throttle = new LogThrottle(logEveryMs);
  // An HTTPS server's own listener would treat the failure as a bad request.
  server.removeAllListeners("tlsClientError");
  server.on("tlsClientError", (error: TlsError, socket) => {
    socket.destroy();
    // The client disconnected, as TCP health checks do.
    if (error.code === "ECONNRESET") return;
    const failures = throttle.admit(runtime.monotonicMs());
    if (failures === 0) return;
    const why = plainCodes.has(error.code ?? "")
      ? "the client doesn't use TLS"
      : (error.reason ?? messageOf(error));
    const fields = { door: api, failures, address: clientAddress(socket), error: why };
    log.warn({ event: "tls-failed", ...fields }, `TLS handshake with a client failed: ${why}`);
  });
}

/**
 * A port that speaks TLS. Certificates change under open connections without touching them, and connections whose handshake isn't over are
 * few and short-lived: no door knows of them yet.
 */
import type { Socket } from "node:net";
import type { Server, TlsOptions } from "node:tls";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { clientAddress } from "../addresses.ts";
import type { PortServer } from "../listening.ts";
import type { Certificates } from "./certificates.ts";
import type { LiveFiles } from "./live-files.ts";

/**
 * Whether clients bring a certificate. `none`: nobody is asked for one. `request`: who brings one must bring a good one. `require`: nobody comes in
 * without.
 */
export const clientAuths = ["none", "request", "require"] as const;
export type ClientAuth = (typeof clientAuths)[number];

export interface ServerTls {
  readonly certificates: LiveFiles<Certificates>;
  readonly clientAuth: ClientAuth;
}

const handshakeTimeout = 5_000;
/** Beyond it the oldest makes room. */
const handshakesMax = 256;
const tellEveryMs = 60_000;

/** For a server that is then given to {@link securePort}. */
export function serverOptions({ certificates, clientAuth }: ServerTls): TlsOptions {
  return {
    ...certificates.value,
    handshakeTimeout,
    requestCert: clientAuth !== "none",
    rejectUnauthorized: clientAuth === "require",
  };
}

export interface SecurePortOptions {
  readonly door: "http" | "redis";
  readonly tls: ServerTls;
  readonly runtime: Runtime;
  readonly log: Log;
}

/** `server` as a front door opens and closes it. */
export function securePort(server: Server, options: SecurePortOptions): PortServer {
  const { tls } = options;
  const endHandshakes = boundHandshakes(server);
  tellFailures(server, options);
  tls.certificates.onChange((certificates) => server.setSecureContext(certificates));
  server.on("secureConnection", (socket) => {
    // Until version 26, Node leaves a connection open whose bytes are no good.
    socket.on("error", () => socket.destroy());
    // Where no certificate is required, Node lets one pass that nobody has signed.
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

/** Returns what ends all that are under way. */
function boundHandshakes(server: Server): () => void {
  /** By where they come from: Node tells of a connection before its handshake and after it by two objects. */
  const underWay = new Map<string, Socket>();
  const origin = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  server.on("connection", (socket) => {
    const from = origin(socket);
    underWay.set(from, socket);
    socket.on("close", () => {
      if (underWay.get(from) === socket) underWay.delete(from);
    });
    if (underWay.size <= handshakesMax) return;
    const [oldest] = underWay.values();
    oldest!.destroy();
  });
  server.on("secureConnection", (socket) => underWay.delete(origin(socket)));
  return () => {
    for (const socket of [...underWay.values()]) socket.destroy();
  };
}

/** `reason`: OpenSSL's words, without its file names. */
interface TlsError extends NodeJS.ErrnoException {
  readonly reason?: string;
}

const plainCodes = new Set(["ERR_SSL_HTTP_REQUEST", "ERR_SSL_WRONG_VERSION_NUMBER"]);

/** A client is told next to nothing of why it can't come in: whoever runs the node finds it in the log. */
function tellFailures(server: Server, { door, runtime, log }: SecurePortOptions): void {
  let failures = 0;
  let toldMs = Number.NEGATIVE_INFINITY;
  // An HTTPS server has a listener of its own, which takes what came for a request.
  server.removeAllListeners("tlsClientError");
  server.on("tlsClientError", (error: TlsError, socket) => {
    socket.destroy();
    // It went away by itself, as those do that only look whether the port is open.
    if (error.code === "ECONNRESET") return;
    failures++;
    if (runtime.monotonicMs() - toldMs < tellEveryMs) return;
    toldMs = runtime.monotonicMs();
    const why = plainCodes.has(error.code ?? "")
      ? "the client doesn't use TLS"
      : (error.reason ?? messageOf(error));
    const fields = { door, failures, address: clientAddress(socket), error: why };
    log.warn({ event: "tls-failed", ...fields }, `TLS handshake with a client failed: ${why}`);
    failures = 0;
  });
}

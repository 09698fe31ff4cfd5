/**
 * Probes a NATS server with a raw socket. A server greets each client with an `INFO` line of JSON, and sends
 * `-ERR` before it closes a connection. The client library leaks its socket if a server accepts but stays
 * silent, and does not expose the `-ERR` text. A node therefore connects only to a server that has sent
 * `INFO`, and if connecting still fails, probes again to read the error.
 */
import { connect, isIP } from "node:net";
import { connect as connectTls } from "node:tls";
import type { ServerInfo } from "@nats-io/transport-node";
import { isAggregateError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { NatsCertificates } from "./credentials.ts";
import { hostOf } from "./url.ts";

const textSizeMax = 64 * 1024;
const serverErrorTimeoutMs = 1_000;

export interface Greeting {
  /** `host:port`, as it was given. */
  readonly server: string;
  /** The server requires a client certificate. */
  readonly wantsCertificate: boolean;
  readonly requiresTls: boolean;
}

/**
 * Resolves with the first `INFO` received from any of the servers, or rejects with the cause if none arrives
 * in time. With `tlsFirst`, the TLS handshake comes first and uses those certificates.
 */
export async function firstGreeting(
  servers: readonly string[],
  runtime: Runtime,
  timeoutMs: number,
  tlsFirst?: NatsCertificates,
): Promise<Greeting> {
  const ending = new AbortController();
  const timer = runtime.after(timeoutMs, () => ending.abort());
  const greetings = servers.map(async (server) => {
    const [greeting = ""] = (await read(server, "\r\n", ending.signal, tlsFirst)).split("\r\n");
    const info = parse(greeting);
    return { server, wantsCertificate: info.tls_verify === true, requiresTls: info.tls_required === true };
  });
  try {
    return await Promise.any(greetings);
  } catch (error) {
    if (ending.signal.aborted) throw new Error(`no answer within ${timeoutMs} ms`);
    throw isAggregateError(error) ? error.errors[0] : error;
  } finally {
    timer.cancel();
    ending.abort();
  }
}

/** Returns the `-ERR` with which the server closes connections right after `INFO`, or undefined if it sends none. */
export async function readServerError(
  server: string,
  runtime: Runtime,
  tlsFirst?: NatsCertificates,
): Promise<Error | undefined> {
  const ending = new AbortController();
  const timer = runtime.after(serverErrorTimeoutMs, () => ending.abort());
  try {
    const errorLine = /-ERR '(.*)'/.exec(await read(server, "-ERR", ending.signal, tlsFirst));
    return errorLine === null ? undefined : new Error(errorLine[1]);
  } catch {
    // The caller falls back to its original error.
    return undefined;
  } finally {
    timer.cancel();
  }
}

function parse(greeting: string): Partial<ServerInfo> {
  try {
    if (greeting.startsWith("INFO ")) return JSON.parse(greeting.slice(5)) as Partial<ServerInfo>;
  } catch {
    // Falls through to the error below.
  }
  throw new Error("the endpoint is not a NATS server");
}

/**
 * Reads from the server until the text contains `wanted` and ends with a complete line, or until the
 * connection closes.
 */
function read(
  server: string,
  wanted: string,
  signal: AbortSignal,
  tlsFirst?: NatsCertificates,
): Promise<string> {
  const host = hostOf(server);
  const target = { host, port: Number(new URL(`nats://${server}`).port), signal };
  return new Promise((resolve, reject) => {
    const socket =
      tlsFirst === undefined
        ? connect(target)
        : connectTls({ ...target, ...tlsFirst, ...(isIP(host) === 0 && { servername: host }) });
    let text = "";
    socket.setEncoding("utf8");
    socket.on("data", (chunk: string) => {
      text += chunk;
      if ((text.includes(wanted) && text.endsWith("\r\n")) || text.length > textSizeMax) socket.destroy();
    });
    // Node reports one error for each address of a host name.
    socket.on("error", (error) => reject(isAggregateError(error) ? error.errors[0] : error));
    socket.on("close", () => resolve(text));
  });
}

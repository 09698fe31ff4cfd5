/**
 * A NATS server greets whoever connects with a line of JSON about itself, and complains before it ends a connection. The client
 * library leaves its socket open when a server accepts and says nothing, and keeps such a complaint to itself: so a server is
 * connected to only after it has greeted, and asked once more if that fails all the same.
 */
import { connect, isIP } from "node:net";
import { connect as connectTls } from "node:tls";
import type { ServerInfo } from "@nats-io/transport-node";
import { isAggregateError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { NatsCertificates } from "./sign-in.ts";
import { hostOf } from "./url.ts";

const textSizeMax = 64 * 1024;
const complaintMs = 1_000;

export interface Greeting {
  /** `host:port`, as it was given. */
  readonly server: string;
  /** It wants certificates of its clients. */
  readonly wantsCertificate: boolean;
  readonly requiresTls: boolean;
}

/** Resolves with the first greeting of any of the servers; rejects with what went wrong if there is none in time. `tlsFirst`: start TLS at once, with these certificates. */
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

/** Why the server ends connections right after it has greeted; undefined if it doesn't. */
export async function complaintOf(
  server: string,
  runtime: Runtime,
  tlsFirst?: NatsCertificates,
): Promise<Error | undefined> {
  const ending = new AbortController();
  const timer = runtime.after(complaintMs, () => ending.abort());
  try {
    const complaint = /-ERR '(.*)'/.exec(await read(server, "-ERR", ending.signal, tlsFirst));
    return complaint === null ? undefined : new Error(complaint[1]);
  } catch {
    // Without a complaint what is known already is said.
    return undefined;
  } finally {
    timer.cancel();
  }
}

function parse(greeting: string): Partial<ServerInfo> {
  try {
    if (greeting.startsWith("INFO ")) return JSON.parse(greeting.slice(5)) as Partial<ServerInfo>;
  } catch {
    // Answered below.
  }
  throw new Error("the endpoint is not a NATS server");
}

/** What the server says until that is in it and a line has ended, or until it ends the connection. */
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
    // With several addresses of one name there is an error for each.
    socket.on("error", (error) => reject(isAggregateError(error) ? error.errors[0] : error));
    socket.on("close", () => resolve(text));
  });
}

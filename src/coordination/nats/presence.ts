/**
 * Presence over core NATS requests: if a subject has no subscriber, the server immediately replies "no
 * responders" (nats-server 2.2 and later). Also detects the node's local address.
 */
import { connect } from "node:net";
import { errors as natsErrors } from "@nats-io/transport-node";
import { RingcacheError } from "../../base/errors.ts";
import type { Presence } from "../coordination.ts";
import { requireBucketName } from "../names.ts";
import type { NatsSession } from "./session.ts";

const routeTimeoutMs = 2_000;

function subjectOf(name: string): string {
  requireBucketName(name);
  return `ringcache.here.${name}`;
}

export function registerNatsPresence({ connection }: NatsSession, name: string): () => void {
  if (connection.isClosed()) return () => {};
  const subscription = connection.subscribe(subjectOf(name), {
    callback: (error, message) => {
      if (error === null && !connection.isClosed()) message.respond();
    },
  });
  return () => {
    if (!connection.isClosed()) subscription.unsubscribe();
  };
}

export async function probeNatsPresence(
  session: NatsSession,
  name: string,
  timeoutMs: number,
): Promise<Presence> {
  const subject = subjectOf(name);
  if (session.status !== "connected") return "unknown";
  // After a reconnect, "no responders" proves nothing, because the other node may not have reconnected yet.
  let broke = false;
  const unlisten = session.onStatus(() => {
    broke = true;
  });
  try {
    await session.connection.request(subject, undefined, { timeout: timeoutMs });
    return "present";
  } catch (error) {
    return !broke && isNoResponders(error) ? "absent" : "unknown";
  } finally {
    unlisten();
  }
}

function isNoResponders(error: unknown): boolean {
  if (error instanceof natsErrors.RequestError) return error.isNoResponders();
  return error instanceof natsErrors.NoRespondersError;
}

/**
 * Returns the local address that the kernel uses to reach the connected server. The client library doesn't
 * expose its socket, so this briefly opens a second connection. Throws COORDINATION_UNAVAILABLE.
 */
export function localHostForNats({ connection, location }: NatsSession): Promise<string> {
  const { hostname, port } = new URL(`tcp://${connection.getServer()}`);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port: Number(port) });
    const fail = (why: string): void => {
      socket.destroy();
      const message = `Cannot open a second connection to NATS at ${location} to detect the local address (${why}).`;
      reject(new RingcacheError("COORDINATION_UNAVAILABLE", message));
    };
    socket.setTimeout(routeTimeoutMs, () => fail(`no answer within ${routeTimeoutMs} ms`));
    socket.once("error", (error) => fail(error.message));
    socket.once("connect", () => {
      const { localAddress = "" } = socket;
      socket.destroy();
      resolve(localAddress);
    });
  });
}

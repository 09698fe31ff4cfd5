/**
 * Detects transaction poolers. They run each statement in any server session, so LISTEN and session locks succeed but
 * have no effect for the client.
 */
import { type Runtime, settledWithin } from "../../base/runtime.ts";
import type { PostgresClient } from "./client.ts";

/** The notification is sent when the NOTIFY commits, so it arrives at about the same time as the reply. */
const notificationMsMax = 300;

/**
 * Whether `client`, which is behind a proxy, has a server session to itself. Only then does it receive a notification
 * while it is idle. `connect` opens the short-lived second connection that sends one.
 */
export async function hasOwnSession(
  client: PostgresClient,
  connect: () => Promise<PostgresClient>,
  runtime: Runtime,
): Promise<boolean> {
  const channel = `ringcache_probe_${runtime.randomBytes(8).toString("hex")}`;
  let isNotified = false;
  const notified = new Promise<void>((resolve) => {
    client.onNotification = (received) => {
      if (received !== channel) return;
      isNotified = true;
      resolve();
    };
  });
  const sender = await connect();
  try {
    await client.query(`LISTEN ${channel}`);
    // A session pooler with no session to spare keeps the sender waiting.
    await settledWithin(runtime, sender.query(`NOTIFY ${channel}`), 5 * notificationMsMax);
    await settledWithin(runtime, notified, notificationMsMax);
    // After a stall of the event loop, timers run before sockets are read.
    await new Promise<void>((resolve) => runtime.soon(resolve));
    const result = isNotified;
    await client.query(`UNLISTEN ${channel}`);
    return result;
  } finally {
    await sender.close(runtime);
  }
}

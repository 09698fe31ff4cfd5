/** Implements a channel as a core NATS subject. A sender does not receive its own messages. */
import { type Channel, channelMessageBytesMax } from "../coordination.ts";
import { requireMessage } from "../names.ts";
import type { NatsSession } from "./session.ts";

/** The size of the random sender ID that prefixes each message. */
const senderBytes = 16;

export function openNatsChannel(
  { connection, runtime }: NatsSession,
  name: string,
  receive: (message: Uint8Array) => void,
): Channel {
  const subject = `ringcache.${name}`;
  const sender = runtime.randomBytes(senderBytes);
  const subscription = connection.subscribe(subject, {
    callback: (error, { data }) => {
      if (error || data.length < senderBytes || sender.equals(data.subarray(0, senderBytes))) return;
      receive(data.subarray(senderBytes));
    },
  });
  return {
    // Once the flush returns, the server has registered the subscription.
    ready: connection.flush().catch(() => {}),
    send(message) {
      requireMessage(message);
      const bytesMax = connection.info?.max_payload ?? channelMessageBytesMax + senderBytes;
      if (connection.isClosed() || message.length + senderBytes > bytesMax) return false;
      connection.publish(subject, Buffer.concat([sender, message]));
      return true;
    },
    close: () => {
      if (!connection.isClosed()) subscription.unsubscribe();
    },
  };
}

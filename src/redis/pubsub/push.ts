/** Writes the push messages that subscribers receive. */
import { type Session, SharedMessage } from "../execution/session.ts";
import type { BufferPool } from "../resp/buffer-pool.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";

/** A message of at least this size is kept once, however many clients wait for it. */
const sharedSizeBytesMin = 4 * 1024;

export function writePush(out: ReplyWriter, kind: string, ...parts: (Buffer | number | null)[]): void {
  out.push(parts.length + 1);
  out.text(kind);
  for (const part of parts) {
    if (part === null) out.null();
    else if (typeof part === "number") out.integer(part);
    else out.bulk(part);
  }
}

/**
 * Returns a function that sends the message to one client. A client that has published it receives it after the reply to
 * PUBLISH, as in Redis 7.2.
 */
export function pusherOf(
  buffers: BufferPool,
  kind: string,
  ...parts: readonly Buffer[]
): (session: Session) => void {
  if (parts.at(-1)!.length < sharedSizeBytesMin) {
    return (session) => session.push((out) => writePush(out, kind, ...parts));
  }
  const messages = new Map<Protocol, SharedMessage>();
  return (session) => {
    const { protocol } = session;
    let message = messages.get(protocol);
    if (message === undefined) {
      const out = new ReplyWriter(buffers, protocol, sharedSizeBytesMin);
      writePush(out, kind, ...parts);
      message = new SharedMessage(Buffer.concat(out.parts));
      out.reset();
      messages.set(protocol, message);
    }
    session.pushShared(message);
  };
}

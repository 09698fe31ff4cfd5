/** Records Redis commands in the node's slow log. */

import { formatEnd } from "../../net/addresses.ts";
import { slowKeyOf } from "../../reports/slow-operations.ts";
import type { Span } from "../../storage/span.ts";
import type { Session } from "./session.ts";

export function slowThresholdMs({ context }: Session): number {
  return context.service.slowLog?.thresholdMs ?? Number.POSITIVE_INFINITY;
}

/** `stored`: the command's first key. */
export function logSlow(
  session: Session,
  command: string,
  stored: Span | undefined,
  durationMs: number,
): void {
  const { context, socket, name } = session;
  const { key, database = session.database } = slowKeyOf(stored);
  const client = formatEnd(socket.remoteAddress, socket.remotePort);
  context.service.slowLog?.add(
    { interface: "redis", command, database, key, client, clientName: name },
    durationMs,
  );
}

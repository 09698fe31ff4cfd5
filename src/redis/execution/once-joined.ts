/** Delays commands that need the other nodes until this one has joined. */
import { RingcacheError } from "../../base/errors.ts";
import type { Call, Handler } from "./call.ts";
import type { RedisContext } from "./session.ts";

/** How long a command waits for this node to join its cluster. */
const joinWaitMs = 5_000;
const joinPollMs = 20;

/** The port opens before the node has joined. A command that succeeded then would not reach the other nodes. */
export function onceJoined(handler: Handler): Handler {
  const attempt = (call: Call, leftMs: number): void => {
    const error = whyNotJoined(call.context);
    if (error === undefined) handler(call);
    else if (leftMs <= 0 || call.session.isClosed || call.context.service.joinWait?.hasEnded === true)
      call.fail(error);
    else call.context.runtime.after(joinPollMs, () => call.work(() => attempt(call, leftMs - joinPollMs)));
  };
  return (call) => attempt(call, joinWaitMs);
}

export function whyNotJoined({ service, ring }: RedisContext): RingcacheError | undefined {
  try {
    if (ring === undefined) service.requireReady();
    return undefined;
  } catch (error) {
    if (error instanceof RingcacheError) return error;
    throw error;
  }
}

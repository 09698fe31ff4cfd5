import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Server } from "node:net";

const listenChannel = "tracing:net.server.listen:asyncEnd";

/**
 * Calls `listening` when an HTTP server of this process first listens. A new instance has to join before the old one
 * stops, even if it has had no request yet. Build tools load the same modules, but don't listen. Returns a function
 * that cancels the wait.
 */
export function onFirstServer(listening: (server: Server) => void): () => void {
  const cancel = (): void => void unsubscribe(listenChannel, listener);
  const listener = (message: unknown): void => {
    const { server } = message as { readonly server: Server };
    if (server.listenerCount("request") === 0) return;
    cancel();
    listening(server);
  };
  subscribe(listenChannel, listener);
  return cancel;
}

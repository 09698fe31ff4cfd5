/** A TCP proxy to a local port. It delays the client's data with a 1 ms timer, and forwards replies at once. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { serve } from "../support/serve.mjs";

serve({
  /** @type {(port: number) => Promise<number>} Returns the proxy's port. */
  async forwardTo(port) {
    const proxy = createServer({ noDelay: true }, (client) => {
      const server = connect({ host: "127.0.0.1", port, noDelay: true });
      client.on("data", (chunk) => setTimeout(() => server.write(chunk), 1));
      client.on("close", () => setTimeout(() => server.end(), 1));
      client.on("error", () => server.destroy());
      server.on("error", () => client.destroy());
      server.pipe(client);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    return proxy.address().port;
  },
});

/** HTTP clients that alternate writes and reads without a pause. */
import { get, post } from "../support/http-calls.mjs";
import { serve } from "../support/serve.mjs";

const clientCount = 16;
const keys = Array.from({ length: 128 }, (_, i) => `k${i}`);

/** @type {number[]} */
let ports = [];
/** @type {Promise<void>[]} */
let clients = [];
let isRunning = false;

/** @type {(client: number) => Promise<void>} */
async function runClient(client) {
  const port = ports[client % ports.length];
  for (let i = 0; isRunning; i++) {
    const key = `client-${client}:${i % 1_000}`;
    await post(port, key);
    await get(port, key);
  }
}

/** @type {() => Promise<void>} */
async function writeAll() {
  await Promise.all(keys.map((key, i) => post(ports[i % ports.length], key)));
}

serve({
  /** @param {number[]} given */
  async start(given) {
    ports = given;
    isRunning = true;
    clients = Array.from({ length: clientCount }, (_, i) => runClient(i));
    // Opens the connections in advance, because a busy node accepts only one per tick.
    await writeAll();
  },
  writeAll,
  async stop() {
    isRunning = false;
    await Promise.all(clients);
  },
});

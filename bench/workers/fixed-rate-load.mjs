/** Sends Redis commands at a fixed rate, whether or not earlier ones were answered, and measures their latency. */
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { serve } from "../support/serve.mjs";

const connections = 50;
const keyCount = 10_000;

/**
 * @param {number} port
 * @param {string[]} command In the notation of redis-benchmark.
 * @param {number} perSecond
 * @param {() => Promise<unknown>} during
 */
async function sample(port, [name, key, ...rest], perSecond, during) {
  const clients = Array.from({ length: connections }, () => new Redis(port));
  await Promise.all(clients.map((client) => client.ping()));
  /** @type {Promise<number>[]} */
  const latencies = [];
  const startMs = performance.now();
  const timer = setInterval(() => {
    const dueMs = performance.now();
    while (latencies.length < ((dueMs - startMs) * perSecond) / 1_000) {
      const id = String(Math.floor(Math.random() * keyCount)).padStart(12, "0");
      const reply = clients[latencies.length % connections].call(
        name,
        key.replace("__rand_int__", id),
        ...rest,
      );
      latencies.push(reply.then(() => performance.now() - dueMs));
    }
  }, 1);
  await during();
  clearInterval(timer);
  const sorted = (await Promise.all(latencies)).sort((a, b) => a - b);
  for (const client of clients) client.disconnect();
  return {
    p50: sorted[sorted.length >> 1],
    p99: sorted[Math.floor(sorted.length * 0.99)],
    max: sorted.at(-1),
  };
}

/** @param {string[]} args */
function encode(args) {
  return Buffer.from(`*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`);
}

serve({
  /** @type {(port: number, command: string[], perSecond: number, seconds: number) => Promise<object>} */
  run: (port, command, perSecond, seconds) => sample(port, command, perSecond, () => sleep(seconds * 1_000)),
  /**
   * Samples while another client writes, deletes and looks up many keys.
   *
   * @param {number} port
   * @param {string[]} command
   * @param {number} count
   */
  besideBulk(port, command, count) {
    const keys = Array.from({ length: count }, (_, i) => `bulk:${i}`);
    const requests = [
      ["MSET", ...keys.flatMap((key) => [key, "v".repeat(100)])],
      ["DEL", ...keys],
      ["EXISTS", ...keys],
    ].map(encode);
    return sample(port, command, 1_000, async () => {
      const socket = connect(port, "127.0.0.1");
      for (const request of requests) {
        socket.write(request);
        const reply = String(await once(socket, "data"));
        if (reply.startsWith("-")) throw new Error(reply);
      }
      socket.destroy();
    });
  },
});

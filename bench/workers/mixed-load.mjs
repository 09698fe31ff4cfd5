/**
 * A typical web application's Redis traffic, in database 1: sessions in hashes, rate limit counters and short
 * locks.
 */
import { Redis } from "ioredis";
import { serve } from "../support/serve.mjs";

const connections = 4;
const requestsInFlight = 64;
const users = 20_000;
const fields = { user: "alice@example.org", csrf: "c".repeat(32), cart: "x".repeat(100) };

/** @typedef {(string | number | object)[][]} Commands */

/** @returns {{ commands: Commands, isWrite: boolean }} The commands that one web request sends together. */
function nextRequest() {
  const user = Math.floor(Math.random() * users);
  const [session, counter, lock] = [`session:${user}`, `rate:${user}`, `lock:${user}`];
  const choice = Math.random();
  if (choice < 0.4) return { commands: [["hgetall", session]], isWrite: false };
  /** @type {Commands} */
  let commands = [["del", lock]];
  if (choice < 0.6)
    commands = [
      ["hset", session, fields],
      ["expire", session, 1_800],
    ];
  else if (choice < 0.9)
    commands = [
      ["incr", counter],
      ["expire", counter, 60],
    ];
  else if (choice < 0.95) commands = [["set", lock, "holder", "PX", 10_000, "NX"]];
  return { commands, isWrite: true };
}

serve({
  /**
   * Resolves with the number of commands, not counting WAIT.
   *
   * @type {(port: number, waits: boolean, seconds: number) => Promise<number>}
   */
  async run(port, waits, seconds) {
    const clients = Array.from(
      { length: connections },
      () => new Redis({ port, db: 1, enableAutoPipelining: true }),
    );
    const endMs = performance.now() + seconds * 1_000;
    let operations = 0;
    /** @param {Redis} client */
    const work = async (client) => {
      while (performance.now() < endMs) {
        const { commands, isWrite } = nextRequest();
        const replies = commands.map(([name, ...args]) => client[name](...args));
        if (waits && isWrite) replies.push(client.wait(1, 0));
        await Promise.all(replies);
        operations += commands.length;
      }
    };
    await Promise.all(Array.from({ length: requestsInFlight }, (_, i) => work(clients[i % connections])));
    for (const client of clients) client.disconnect();
    return operations;
  },
});

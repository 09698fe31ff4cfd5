/**
 * Steady HTTP clients, one per key, each with one request in flight. They measure the effect of a failure or
 * rebuild: request latency, and the longest time without an acknowledgement in any partition.
 */

import { partitionOf, slotOf } from "../../build/ring/partition-map/slots.js";
import { get, post } from "../support/http-calls.mjs";
import { serve } from "../support/serve.mjs";

const partitions = 64;

/** One key in each partition. */
const keys = new Map();
for (let i = 0; keys.size < partitions; i++) {
  const partition = partitionOf(slotOf(Buffer.from(`k${i}`)), partitions);
  if (!keys.has(partition)) keys.set(partition, `k${i}`);
}

let current;

class Clients {
  #ports;
  #pauseMs;
  #running;
  #over = false;
  #error;
  #acknowledged = new Map();
  #latenciesMs = [];

  constructor(ports, pauseMs) {
    this.#ports = ports;
    this.#pauseMs = pauseMs;
    this.#running = [...keys].map(([partition, key], i) =>
      this.#client(partition, key, i).catch((error) => {
        this.#error ??= error;
      }),
    );
  }

  async #client(partition, key, i) {
    const times = [performance.now()];
    this.#acknowledged.set(partition, times);
    await pause(Math.random() * this.#pauseMs);
    for (let iteration = i; !this.#over; iteration++) {
      const startedAtMs = performance.now();
      // Alternate reads and writes, rotating through the servers.
      const port = this.#ports[(iteration >> 1) % this.#ports.length];
      await (iteration % 2 === 0 ? post(port, key) : get(port, key));
      const answeredAtMs = performance.now();
      times.push(answeredAtMs);
      this.#latenciesMs.push(answeredAtMs - startedAtMs);
      await pause(this.#pauseMs * (0.5 + Math.random()));
    }
  }

  async stop() {
    this.#over = true;
    await Promise.all(this.#running);
    if (this.#error !== undefined) throw this.#error;
    const sorted = this.#latenciesMs.sort((a, b) => a - b);
    const at = (share) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
    return {
      longestGapMs: this.#longestGapMs(),
      medianMs: at(0.5),
      p99Ms: at(0.99),
      operations: sorted.length,
    };
  }

  #longestGapMs() {
    let longest = 0;
    for (const times of this.#acknowledged.values()) {
      for (let i = 1; i < times.length; i++) longest = Math.max(longest, times[i] - times[i - 1]);
    }
    return longest;
  }
}

function pause(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

serve({
  /** Starts the clients. They connect first, because a busy node accepts only one connection per tick. */
  async start(ports, pauseMs) {
    await Promise.all(ports.flatMap((port) => [...keys.values()].map((key) => get(port, key))));
    current = new Clients(ports, pauseMs);
  },
  /** Stops the clients. Rejects if any of them got an error. */
  stop: () => current.stop(),
  /** Stores `entries` values of `sizeBytes` each, under keys that the clients don't use. */
  async fill(port, entries, sizeBytes) {
    const large = "x".repeat(sizeBytes);
    let next = 0;
    const lane = async () => {
      for (let i = next++; i < entries; i = next++) {
        await post(port, `fill:${i}`, large);
      }
    };
    await Promise.all(Array.from({ length: 8 }, lane));
  },
});

/** Sends HTTP requests to an application's workers. */
import { once } from "node:events";
import { Agent, request } from "node:http";
import { buffer } from "node:stream/consumers";
import { repeat } from "../support/closed-loop.mjs";
import { percentile, sum } from "../support/compare.mjs";
import { randomNumbers } from "../support/eviction-workloads.mjs";

/** @typedef {{ path: string, method?: string, authorization?: string, json?: object }} Request */

/** @type {(port: number, request: Request, agent?: Agent | false) => Promise<{ headers: object, body: Buffer }>} */
export async function send(port, { path, method, authorization, json }, agent = false) {
  const headers = { "content-type": "application/json", ...(authorization && { authorization }) };
  const sent = request({ host: "127.0.0.1", port, path, method, headers, agent }).end(JSON.stringify(json));
  const [response] = await once(sent, "response");
  const body = await buffer(response);
  // GraphQL reports errors with status 200.
  if (response.statusCode > 201 || body.includes('"errors":[{'))
    throw new Error(`${path}: ${response.statusCode} ${body}`);
  return { headers: response.headers, body };
}

/**
 * @param {import("./deployment.mjs").Worker[]} workers
 * @param {Request[]} requests
 * @param {number} inFlight
 * @param {number} seed Determines which worker gets each request.
 */
export async function sendAll(workers, requests, inFlight, seed) {
  // Connections aren't kept between rounds, where their reuse would race with the server's idle timeout.
  const agent = new Agent({ keepAlive: true });
  const random = randomNumbers(seed);
  const latencies = [];
  const bodies = [];
  await repeat(requests.length, inFlight, async (i) => {
    // A fixed rotation would send every write to the same worker.
    const { port } = workers[Math.floor(random() * workers.length)];
    const sentMs = performance.now();
    bodies[i] = (await send(port, requests[i], agent)).body;
    latencies.push(performance.now() - sentMs);
  }).finally(() => agent.destroy());
  return {
    operations: requests.length,
    mean: sum(latencies) / latencies.length,
    p99: percentile(latencies, 0.99),
    latencies,
    bodies,
  };
}

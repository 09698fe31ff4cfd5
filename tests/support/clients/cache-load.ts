/**
 * Cache-aside clients with a working set far larger than the cache: each gets a key and stores it on a miss.
 * Keys follow a Zipf distribution, values range from 100 bytes to 60 KB, and every eighth key has a TTL.
 */
import { existsSync, readFileSync } from "node:fs";
import type { NodeProcess } from "../processes/node-process.ts";
import { HttpClient } from "./http-client.ts";

const valueBytesMin = 100;
const valueBytesMax = 60_000;
/** Flatter than usual, so that the requested keys soon exceed the cache's capacity. */
const exponent = 0.8;
const ttlEvery = 8;
const ttlSeconds = 5;
const filler = "x".repeat(valueBytesMax);

export interface CacheLoadOptions {
  readonly keyCount: number;
  /** Requests in flight. */
  readonly lanes: number;
  /** Every nth hit rewrites its key. 0 disables that. */
  readonly renewEvery?: number;
}

interface Endpoint {
  readonly node: NodeProcess;
  readonly http: HttpClient;
  pending: number;
}

export class CacheLoad {
  requests = 0;
  hits = 0;
  misses = 0;
  readonly failures: string[] = [];
  readonly #options: CacheLoadOptions;
  readonly #cumulative: Float64Array;
  readonly #endpoints: Endpoint[] = [];
  #nextNode = 0;
  #over = false;
  #lanes: Promise<void>[] = [];

  constructor(endpoints: readonly NodeProcess[], options: CacheLoadOptions) {
    this.#options = options;
    this.#cumulative = zipf(options.keyCount);
    for (const node of endpoints) this.addNode(node);
  }

  run(): this {
    this.#lanes = Array.from({ length: this.#options.lanes }, () => this.#lane());
    return this;
  }

  async stop(): Promise<void> {
    this.#over = true;
    await Promise.all(this.#lanes);
    for (const { http } of this.#endpoints) http.close();
  }

  /** Resolves after `requests` more requests have completed, or at the first failure. */
  async waitForRequests(requests: number): Promise<void> {
    const target = this.requests + requests;
    while (this.requests < target && this.failures.length === 0) await pause(20);
  }

  /** Adds the node to the rotation. */
  addNode(node: NodeProcess): void {
    this.#endpoints.push({ node, http: new HttpClient(node.httpPort, this.#options.lanes), pending: 0 });
  }

  /** Removes the node from the rotation and waits for its pending requests. */
  async removeNode(node: NodeProcess): Promise<void> {
    const at = this.#endpoints.findIndex((endpoint) => endpoint.node === node);
    const [endpoint] = this.#endpoints.splice(at, 1);
    while (endpoint!.pending > 0) await pause(5);
    endpoint!.http.close();
  }

  async #lane(): Promise<void> {
    while (!this.#over) {
      const endpoint = this.#endpoints[this.#nextNode++ % this.#endpoints.length]!;
      const number = this.#next();
      endpoint.pending++;
      try {
        await this.#use(endpoint.http, number);
      } catch (error) {
        this.failures.push(`${endpoint.node.id}, key ${number}: ${String(error).slice(0, 300)}`);
      }
      endpoint.pending--;
    }
  }

  async #use(http: HttpClient, number: number): Promise<void> {
    const key = `load:${number}`;
    const value = valueFor(number);
    const { status, body } = await http.get(key);
    this.requests++;
    if (status === 200) {
      if ((body as { value: string }).value !== value)
        throw new Error("get: the value differs from the one stored");
      this.hits++;
      const { renewEvery = 0 } = this.#options;
      if (renewEvery === 0 || this.hits % renewEvery > 0) return;
    } else if (status === 404) this.misses++;
    else throw new Error(`get: ${status} ${JSON.stringify(body)}`);
    const stored = await http.set(key, value, number % ttlEvery === 0 ? ttlSeconds : undefined);
    this.requests++;
    if (stored.status !== 200) throw new Error(`set: ${stored.status} ${JSON.stringify(stored.body)}`);
  }

  #next(): number {
    const cumulative = this.#cumulative;
    const wanted = Math.random() * cumulative.at(-1)!;
    let low = 0;
    let high = cumulative.length - 1;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (cumulative[middle]! > wanted) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/** The size is independent of the key's popularity. */
function valueFor(number: number): string {
  const share = (Math.imul(number + 1, 0x9e3779b1) >>> 8) / 2 ** 24;
  return `${number}:${filler.slice(0, valueBytesMin + Math.floor(share * (valueBytesMax - valueBytesMin)))}`;
}

function zipf(keyCount: number): Float64Array {
  const cumulative = new Float64Array(keyCount);
  let sum = 0;
  for (let rank = 1; rank <= keyCount; rank++) {
    sum += rank ** -exponent;
    cumulative[rank - 1] = sum;
  }
  return cumulative;
}

/** Memory of the process, in bytes. */
export function rssOf({ pid }: NodeProcess): number {
  const file = `/proc/${pid}/status`;
  const kilobytes = existsSync(file) ? /^VmRSS:\s*(\d+) kB/m.exec(readFileSync(file, "utf8")) : null;
  if (kilobytes === null) throw new Error(`${file} doesn't report the process's memory usage`);
  return Number(kilobytes[1]) * 1024;
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

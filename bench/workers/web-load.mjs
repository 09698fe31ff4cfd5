/** The users of the web benchmark, who verify every response; `../web.mjs` describes their load. */
import { Pool } from "undici";
import { repeat } from "../support/closed-loop.mjs";
import { randomNumbers, zipfKeys } from "../support/eviction-workloads.mjs";
import { loadMethods, timedOpenLoop } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";
import { audiences } from "../web/audiences.mjs";
import { perSecond, rowCount, rowOf } from "../web/workload.mjs";

/**
 * @typedef {{ name: string, cookie: string }} User
 * @typedef {import("../web/audiences.mjs").Stage} Stage
 */

const inFlight = 32;
const rowsPerPage = 5;
const requestsPerInvalidation = 50;
const rowsPerFill = 50;
const { about } = rowOf(0);

const random = randomNumbers(0x9e3779b9);
const nextRow = zipfKeys(1, rowCount, 0x85ebca6b);
/** @type {Pool[]} */
let workers;
/** @type {User[]} */
const users = [];
/** @type {import("../web/audiences.mjs").Audience} */
let audience;
let requests = 0;
let loads = 0;

/** @type {<T>(list: T[]) => T} */
const anyOf = (list) => list[Math.floor(random() * list.length)];

/** @type {(worker: Pool, request: import("undici").Dispatcher.RequestOptions) => Promise<{ headers: object, text: string }>} */
async function send(worker, request) {
  const { statusCode, headers, body } = await worker.request(request);
  const text = await body.text();
  if (statusCode !== 200) throw new Error(`${request.path}: ${statusCode} ${text}`);
  return { headers, text };
}

/** @type {(worker: Pool, user: User, ids: number[], query: string) => Promise<void>} */
async function getPage(worker, { name, cookie }, ids, query) {
  const path = `/?rows=${ids}&${query}`;
  const { text } = await send(worker, { method: "GET", path, headers: { cookie } });
  const page = JSON.parse(text);
  if (page.user !== name || !ids.every((id, i) => page.rows[i]?.id === id && page.rows[i].about === about))
    throw new Error(`${path}: wrong response for ${name}: ${text}`);
  loads += page.loads;
}

/** @param {Stage} stage */
function nextPage(stage) {
  const { user, counter } = audience.next(stage);
  const invalidation = ++requests % requestsPerInvalidation === 0 ? `&invalidate=${nextRow()}` : "";
  const ids = Array.from({ length: rowsPerPage }, nextRow);
  return getPage(anyOf(workers), users[user], ids, `counter=${counter}${invalidation}`);
}

serve({
  /** @type {(ports: number[], audienceName: keyof typeof audiences) => Promise<void>} */
  async logIn(ports, audienceName) {
    audience = audiences[audienceName]();
    workers = ports.map((port) => new Pool(`http://127.0.0.1:${port}`, { keepAliveTimeout: 600_000 }));
    await repeat(audience.userCount, inFlight, async (i) => {
      const name = `user-${i}`;
      const { headers } = await send(anyOf(workers), { method: "POST", path: `/login?user=${name}` });
      users[i] = { name, cookie: String(headers["set-cookie"]).split(";")[0] };
    });
  },
  /** With Zipf keys alone, the rare rows would take minutes to reach every worker. */
  async fill() {
    for (const worker of [...workers, ...workers]) {
      await repeat(rowCount / rowsPerFill, 4, (page) => {
        const ids = Array.from({ length: rowsPerFill }, (_, i) => page * rowsPerFill + i);
        return getPage(worker, users[page], ids, "counter=fill");
      });
    }
    loads = 0;
  },
  /**
   * Resolves with the requests a second.
   *
   * @param {number} count
   * @param {Stage} stage
   */
  async saturate(count, stage) {
    const fromMs = performance.now();
    await repeat(count, inFlight, () => nextPage(stage));
    return (1_000 * count) / (performance.now() - fromMs);
  },
  /**
   * Sends requests of the paced load without its pauses.
   *
   * @param {number} count
   */
  fastForward: (count) => repeat(count, 4, () => nextPage("paced")),
  /** @param {number} seconds */
  pace: (seconds) => timedOpenLoop(() => nextPage("paced"), perSecond, seconds),
  ...loadMethods(() => nextPage("paced")),
  missRatio: () => loads / (requests * rowsPerPage),
});

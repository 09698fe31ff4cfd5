/** The users of the web benchmark, who verify every response; `../web.mjs` describes their load. */
import { Pool } from "undici";
import { repeat } from "../support/closed-loop.mjs";
import { randomNumbers, zipfKeys } from "../support/eviction-workloads.mjs";
import { timedOpenLoop } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";
import { limit, rowCount, rowOf, windowSeconds } from "../web/workload.mjs";

/**
 * @typedef {object} User
 * @property {string} name
 * @property {string} cookie
 * @property {number} requests
 * @property {number} phase From 0 to 1. Keeps the users from changing their counters together.
 */

const inFlight = 32;
const perSecond = 100;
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
let requests = 0;
let loads = 0;

/** @type {<T>(list: T[]) => T} */
const anyOf = (list) => list[Math.floor(random() * list.length)];
/** A window's first request, and those that follow within it. */
const pacedRequestsPerWindow = () => 1 + (perSecond * windowSeconds) / users.length;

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

/** @param {number} requestsPerCounter */
function visit(requestsPerCounter) {
  const user = anyOf(users);
  const counter = `${requestsPerCounter}-${Math.floor(user.phase + user.requests++ / requestsPerCounter)}`;
  const invalidation = ++requests % requestsPerInvalidation === 0 ? `&invalidate=${nextRow()}` : "";
  const ids = Array.from({ length: rowsPerPage }, nextRow);
  return getPage(anyOf(workers), user, ids, `counter=${counter}${invalidation}`);
}

serve({
  /** @type {(ports: number[], userCount: number) => Promise<void>} */
  async logIn(ports, userCount) {
    workers = ports.map((port) => new Pool(`http://127.0.0.1:${port}`, { keepAliveTimeout: 600_000 }));
    await repeat(userCount, inFlight, async (i) => {
      const [name, phase] = [`user-${i}`, random()];
      const { headers } = await send(anyOf(workers), { method: "POST", path: `/login?user=${name}` });
      users[i] = { name, cookie: String(headers["set-cookie"]).split(";")[0], requests: 0, phase };
    });
  },
  /** With Zipf keys alone, the rare rows would take minutes to reach every worker. */
  async fill() {
    for (const worker of [...workers, ...workers]) {
      await repeat(rowCount / rowsPerFill, 4, (page) => {
        const ids = Array.from({ length: rowsPerFill }, (_, i) => page * rowsPerFill + i);
        return getPage(worker, anyOf(users), ids, "counter=fill");
      });
    }
    loads = 0;
  },
  /**
   * Resolves with the requests a second.
   *
   * @param {number} count
   */
  async saturate(count) {
    const fromMs = performance.now();
    await repeat(count, inFlight, () => visit(limit / 2));
    return (1_000 * count) / (performance.now() - fromMs);
  },
  /**
   * Sends requests of the paced load without its pauses.
   *
   * @param {number} count
   */
  fastForward: (count) => repeat(count, 4, () => visit(pacedRequestsPerWindow())),
  /** @param {number} seconds */
  pace: (seconds) => timedOpenLoop(() => visit(pacedRequestsPerWindow()), perSecond, seconds),
  missRatio: () => loads / (requests * rowsPerPage),
});

/** The routes of the HTTP API, through undici. The baseline is the same operation as a Redis command. */
import { Pool } from "undici";
import { amongOthers, flat, linear, oneValue, scanAll } from "./case.mjs";

/** @import { Area, Case, Step } from "./case.mjs" */

/** @type {(key: string) => string} The `id` of the `/keys` routes. */
const idOf = (key) => Buffer.from(key).toString("hex");
/** @type {Step} */
const ownValue = ({ store, i, value }) => store([`own:${i}`], value);

/** @type {Step} Stores twelve values of N bytes, so that every node owns some, and reads their ETags. */
async function withTags({ ask, isRedis, store, names, text, n }) {
  const keys = names(12);
  await store(keys, text(n));
  const answers = isRedis ? [] : await Promise.all(keys.map((key) => ask("HEAD", `/entries/${key}`)));
  return { keys, etags: answers.map(({ headers }) => headers.etag) };
}

/** @type {(kind: typeof flat, name: string, call: Step, redis?: Step, before?: Step) => Case} */
const ofValue = (kind, name, call, redis, before) =>
  kind(`${name} of N bytes`, 10_000, call, { setUp: oneValue, redis, before });
/** @type {Step} */
const get = ({ redis, key }) => redis.get(key);
/** @type {Step} */
const set = ({ redis, key, value }) => redis.set(key, value);
/** @type {Step} */
const remove = ({ redis, i }) => redis.del(`own:${i}`);
const ofTwelve = { setUp: withTags, redis: ({ redis, keys, i }) => redis.exists(keys[i % 12]) };

/** @type {(context: object, match: string) => Promise<void>} */
async function listKeys({ ask }, match) {
  let cursor = 0;
  do ({ cursor } = JSON.parse((await ask("GET", `/keys?match=${match}&cursor=${cursor}`)).body));
  while (Number(cursor) !== 0);
}

const reports =
  "stats status warnings cluster namespaces slowlog metrics openapi.json whoami health ready".split(" ");

/** @type {Area} */
export const http = {
  name: "http",
  runsOn: "servers",
  open({ isRedis, httpPort }) {
    if (isRedis) return {};
    const pool = new Pool(`http://127.0.0.1:${httpPort}`);
    /** @type {(method: string, path: string, body?: string, headers?: object) => Promise<object>} */
    const ask = async (method, path, body, headers) => {
      const response = await pool.request({ method, path, body, headers });
      const text = await response.body.text();
      if (response.statusCode >= 400) throw new Error(`${method} ${path}: ${response.statusCode} ${text}`);
      return { headers: response.headers, body: text };
    };
    return { pool, ask };
  },
  // biome-ignore format: one row per case
  cases: [
    linear("GET /get of N bytes", 10_000, async ({ ask, keys, i }) => JSON.parse((await ask("GET", `/get?key=${keys[i % 12]}`)).body), { setUp: withTags, redis: ({ redis, keys, i }) => redis.get(keys[i % 12]) }),
    linear("GET /entries of N bytes", 10_000, ({ ask, keys, i }) => ask("GET", `/entries/${keys[i % 12]}`), { setUp: withTags, redis: ({ redis, keys, i }) => redis.get(keys[i % 12]) }),
    flat("GET /entries, 304, of N bytes", [10_000, 2e6], ({ ask, keys, etags, i }) => ask("GET", `/entries/${keys[i % 12]}`, undefined, { "if-none-match": etags[i % 12] }), ofTwelve),
    flat("HEAD /entries of N bytes", [10_000, 2e6], ({ ask, keys, i }) => ask("HEAD", `/entries/${keys[i % 12]}`), ofTwelve),
    flat("GET /lookup of N bytes", 100_000, ({ ask, keys, i }) => ask("GET", `/lookup?key=${keys[i % 12]}`), ofTwelve),
    ofValue(linear, "POST /set", ({ ask, i, value }) => ask("POST", "/set", JSON.stringify({ key: `${i % 100}`, value })), set),
    ofValue(linear, "PUT /entries", ({ ask, i, value }) => ask("PUT", `/entries/${i % 100}`, value), set),
    ofValue(flat, "DELETE /delete", ({ ask, i }) => ask("DELETE", `/delete?key=own:${i}`), remove, ownValue),
    ofValue(flat, "DELETE /entries", ({ ask, i }) => ask("DELETE", `/entries/own:${i}`), remove, ownValue),
    ofValue(flat, "POST /keys/delete", ({ ask, i }) => ask("POST", `/keys/delete?id=${idOf(`own:${i}`)}`), remove, ownValue),
    ofValue(flat, "POST /keys/expire", ({ ask, key }) => ask("POST", `/keys/expire?id=${idOf(key)}&ttl=3600`), ({ redis, key }) => redis.expire(key, 3_600)),
    ofValue(linear, "GET /keys/value", ({ ask, key }) => ask("GET", `/keys/value?id=${idOf(key)}`), get),
    linear("GET /keys, all pages, of N entries", 1_000, (c) => listKeys(c, "*"), { setUp: amongOthers, redis: ({ redis }) => scanAll(redis, "*") }),
    flat("POST /invalidate of an unused tag among N entries", 1_000, ({ ask }) => ask("POST", "/invalidate", '{"tag":"unused"}'), { setUp: amongOthers, redis: ({ redis }) => redis.smembers("unused") }),
    flat("GET /events, until the first event, among N entries", 1_000, async ({ pool }) => {
      for await (const _ of (await pool.request({ method: "GET", path: "/events" })).body) break;
    }, { setUp: amongOthers }),
    ...[...reports, "owner?key=a", ""].map((path) => flat(`GET /${path} among N entries`, 500, ({ ask }) => ask("GET", `/${path}`), { setUp: amongOthers })),
  ],
};

/** The same requests with undici's MemoryCacheStore and ours. `tests/adapters` repeats this file with undici 7. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { requireUpstream } from "../../tests/support/upstream.ts";
import { createTestCache, type TestCache } from "../testing.ts";
import { UndiciRingcache } from "./undici.ts";

const { Agent, cacheStores, interceptors }: typeof import("undici") = requireUpstream("undici");
type Store = UndiciRingcache | InstanceType<typeof cacheStores.MemoryCacheStore>;

let cache: TestCache;
beforeEach(async () => {
  cache = await createTestCache();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await cache.close();
});

async function connect(store: Store, listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const agent = new Agent();
  onTestFinished(async () => {
    await agent.destroy();
    server.close();
  });
  const dispatcher = agent.compose(interceptors.cache({ store, methods: ["GET", "HEAD"] }));
  return (method = "GET", headers = {}) => dispatcher.request({ origin, path: "/", method, headers });
}

/** A request, with the response that the origin would give. */
interface Step {
  readonly afterSeconds?: number;
  readonly method?: string;
  readonly accept?: string;
  readonly status?: number;
  readonly control?: string;
  readonly vary?: string;
  readonly sizeBytes?: number;
  readonly refreshesInBackground?: boolean;
}

async function play(store: Store, steps: readonly Step[]): Promise<{ responses: string[]; served: number }> {
  let nowMs = Date.now();
  vi.spyOn(Date, "now").mockImplementation(() => nowMs);
  const writes = vi.spyOn(store, "createWriteStream");
  let step: Step;
  let served = 0;
  const request = await connect(store, (_, response) => {
    const { status = 200, control = "max-age=600", vary, sizeBytes = 2 } = step;
    response.sendDate = false;
    response.writeHead(status, { "cache-control": control, etag: '"1"', ...(vary && { vary }) });
    response.end(Buffer.alloc(sizeBytes, String(++served)));
  });
  const responses: string[] = [];
  for (step of steps) {
    const { afterSeconds = 0, method, accept } = step;
    if (afterSeconds > 0)
      await Promise.all(writes.mock.results.map(({ value }) => finished(value as Writable)));
    nowMs += afterSeconds * 1_000;
    cache.advance(afterSeconds);
    const writeCount = writes.mock.results.length;
    const { statusCode, headers, body } = await request(method, accept ? { accept } : {});
    const text = await body.text();
    responses.push(`${statusCode} age=${headers.age} ${text.slice(0, 2)} ${text.length}`);
    if (step.refreshesInBackground) {
      await expect.poll(() => writes.mock.results[writeCount]?.value.writableEnded).toBe(true);
    }
  }
  return { responses, served };
}

const control = "max-age=10, stale-while-revalidate=600";
const notModified: Step[] = [
  { afterSeconds: 20, status: 304, control, refreshesInBackground: true },
  ...Array(8).fill({}),
];
const [html, json] = [
  { vary: "accept", accept: "text/html" },
  { vary: "accept", accept: "application/json" },
];

test.each<[string, number, Step[]]>([
  ["a 304 in the background", 2, [{ control }, ...notModified]],
  ["a 304 for an empty body", 2, [{ control, sizeBytes: 0 }, ...notModified]],
  ["a 304 for a large body", 2, [{ control, sizeBytes: 300_000 }, ...notModified]],
  ["a 304 in the foreground", 3, [{}, { afterSeconds: 700, status: 304 }, {}, {}]],
  ["expiry", 2, [{}, { afterSeconds: 500 }, { afterSeconds: 5_000 }, {}]],
  ["an enormous max-age", 1, [{ control: "max-age=99999999999999" }, {}]],
  ["stale-if-error", 2, [{ control: "max-age=1, stale-if-error=60" }, { afterSeconds: 30, status: 500 }]],
  ["a POST", 5, [{}, { method: "HEAD" }, { method: "POST" }, {}, { method: "HEAD" }, {}]],
  ["variants", 5, [html, json, html, json, { method: "PUT" }, html, json]],
  ["a short-lived variant", 2, [html, { ...json, control: "max-age=1" }, { ...html, afterSeconds: 100 }]],
  ["a changing Vary header", 3, [html, { ...json, vary: "accept, origin" }, {}, html, json, {}]],
  ["an oversized variant", 2, [html, { ...json, sizeBytes: 9 * 1024 * 1024 }, html]],
])("undici handles %s alike with both stores", async (_, served, steps) => {
  const theirs = await play(new cacheStores.MemoryCacheStore(), steps);
  expect(await play(new UndiciRingcache(cache), steps)).toEqual(theirs);
  expect(theirs.served).toBe(served);
});

test("variants that several processes store at once are all found", async () => {
  const times = { cachedAt: Date.now(), staleAt: Date.now(), deleteAt: Date.now() + 600_000 };
  const requests = ["a", "b", "c"].map((accept) => ({
    origin: "http://127.0.0.1",
    method: "GET",
    path: "/",
    headers: { accept },
  }));
  const streams = requests.map((request) => {
    const response = { statusCode: 200, statusMessage: "OK", headers: {}, vary: request.headers, ...times };
    return new UndiciRingcache(cache).createWriteStream(request, response).end(request.headers.accept);
  });
  await Promise.all(streams.map((stream) => finished(stream)));
  const found = await Promise.all(requests.map((request) => new UndiciRingcache(cache).get(request)));
  expect(found.map((response) => String(response?.body))).toEqual(["a", "b", "c"]);
});

test("a download aborted while the cache is down leaves no rejected promise", async () => {
  vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const store = new UndiciRingcache(cache);
  const deletes = vi.spyOn(store, "delete");
  await cache.close();
  const request = await connect(store, (_, response) => {
    response.writeHead(200, { "cache-control": "max-age=60" }).write("partial");
  });
  (await request()).body.on("error", () => {}).destroy();
  await expect.poll(() => deletes.mock.settledResults).toEqual([{ type: "fulfilled", value: undefined }]);
});

/** Tests the adapter through undici's cache interceptor, against a real HTTP server. */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { Agent, type Dispatcher, interceptors, request } from "undici";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createTestCache, type TestCache } from "../testing.ts";
import { UndiciRingcache } from "./undici.ts";

let cache: TestCache;
let server: Server;
let origin: string;
let served = 0;

/** Each dispatcher simulates a process: it has its own store on the shared cache. */
let processes: Dispatcher[];

beforeAll(async () => {
  cache = await createTestCache();
  processes = [0, 1].map(() =>
    new Agent().compose(interceptors.cache({ store: new UndiciRingcache(cache) })),
  );
  server = createServer((asked, answer) => {
    served++;
    const { pathname } = new URL(asked.url!, "http://localhost");
    answer.setHeader("cache-control", pathname === "/private" ? "no-store" : "public, max-age=60");
    if (pathname === "/language") answer.setHeader("vary", "accept-language");
    if (pathname === "/long") answer.end(Buffer.alloc(9 * 1024 * 1024, "x"));
    else answer.end(`${served} ${asked.headers["accept-language"] ?? ""}`);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(async () => {
  for (const dispatcher of processes) await dispatcher.close();
  server.close();
  await cache.close();
});

async function ask(process: number, path: string, headers = {}, method: "GET" | "POST" = "GET") {
  const { body } = await request(origin + path, { dispatcher: processes[process]!, method, headers });
  return await body.text();
}

test("a response fetched by one process is served to another until a POST invalidates the URL", async () => {
  const first = await ask(0, "/page");
  await expect.poll(() => cache.has(`undici:GET ${origin}/page`)).toBe(true);
  expect([await ask(1, "/page"), await ask(0, "/page")]).toEqual([first, first]);
  await ask(1, "/page", {}, "POST");
  await expect.poll(() => cache.has(`undici:GET ${origin}/page`)).toBe(false);
  expect(await ask(0, "/page")).not.toBe(first);
});

test("each variant of a response is found by the headers that it depends on", async () => {
  const of = (process: number, language: string) =>
    ask(process, "/language", { "accept-language": language });
  const [german, french] = [await of(0, "de"), await of(0, "fr")];
  await expect.poll(() => of(1, "fr")).toBe(french);
  await expect.poll(() => of(1, "de")).toBe(german);
  await ask(0, "/language", {}, "POST");
  await expect.poll(() => of(1, "de")).not.toBe(german);
});

test("no-store and oversized responses are fetched from the origin every time", async () => {
  expect(await ask(0, "/private")).not.toBe(await ask(0, "/private"));
  const before = served;
  expect([(await ask(0, "/long")).length, (await ask(0, "/long")).length]).toEqual([9437184, 9437184]);
  expect(served).toBe(before + 2);
});

test("when the cache is unavailable, requests still reach the origin and one warning is emitted", async () => {
  const warnings: string[] = [];
  const note = ({ message }: Error): void => void warnings.push(message);
  process.on("warning", note);
  const closed = await createTestCache();
  const dispatcher = new Agent().compose(interceptors.cache({ store: new UndiciRingcache(closed) }));
  await closed.close();
  for (let i = 0; i < 3; i++) {
    const { body } = await request(`${origin}/closed`, { dispatcher });
    expect(await body.text()).toMatch(/^\d+ $/);
  }
  await expect.poll(() => warnings).toEqual([expect.stringMatching(/^ringcache\/undici continues without/)]);
  process.off("warning", note);
  await dispatcher.close();
});

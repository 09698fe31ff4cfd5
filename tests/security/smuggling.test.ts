/**
 * Tests the defences against HTTP request smuggling, where a proxy and the node parse a request differently,
 * and against path traversal.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemRuntime } from "../../src/base/runtime.ts";
import { dashboardPages } from "../../src/dashboard/pages.ts";
import { type HttpApi, startHttp } from "../../src/http/server.ts";
import { silentLog } from "../../src/telemetry/log.ts";
import { RawClient, rawRequest } from "../support/clients/raw-http.ts";
import { StoreService } from "../support/node/store-service.ts";

const service = new StoreService(systemRuntime);
const builtPage = new URL("../../dist/dashboard/page/", import.meta.url);
let http: HttpApi;

beforeAll(async () => {
  http = await startHttp({
    ...{ host: "127.0.0.1", port: 0, service, log: silentLog, runtime: systemRuntime },
    ...{ pages: dashboardPages(builtPage), limits: { closeGraceMs: 0, lingerMs: 100 } },
  });
});
afterAll(() => http.close());

const get = (key: string) => rawRequest(http.port, `GET /get?key=${key} HTTP/1.1\r\nHost: x\r\n\r\n`);

/** A smuggled request, which a proxy would treat as part of the body. */
const hidden = "DELETE /delete?key=victim HTTP/1.1\r\nHost: x\r\n\r\n";
const chunked = `0\r\n\r\n${hidden}`;

test.each([
  [
    "Content-Length followed by Transfer-Encoding",
    `Content-Length: ${chunked.length}\r\nTransfer-Encoding: chunked\r\n`,
  ],
  [
    "Transfer-Encoding followed by Content-Length",
    `Transfer-Encoding: chunked\r\nContent-Length: ${chunked.length}\r\n`,
  ],
  ["two Content-Length headers", `Content-Length: 0\r\nContent-Length: ${chunked.length}\r\n`],
  ["two values in one Content-Length header", `Content-Length: 0, ${chunked.length}\r\n`],
  ["a signed Content-Length", `Content-Length: +${chunked.length}\r\n`],
  ["a space before the colon", `Content-Length : ${chunked.length}\r\n`],
  ["an unknown transfer coding", "Transfer-Encoding: xchunked\r\n"],
  ["another transfer coding after chunked", "Transfer-Encoding: chunked, identity\r\n"],
  ["a folded header", `Transfer-Encoding:\r\n chunked\r\nContent-Length: ${chunked.length}\r\n`],
  ["lines that end without a carriage return", `X: y\nContent-Length: ${chunked.length}\r\n`],
])("a request with %s is refused, and nothing after it on the connection is executed", async (_, headers) => {
  await rawRequest(http.port, "PUT /entries/victim HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv");
  const client = new RawClient(http.port);
  await client.send(`POST /set HTTP/1.1\r\nHost: x\r\n${headers}\r\n${chunked}`);
  const answers = await client.untilClosed();
  expect(answers.match(/HTTP\/1\.1 \d+/g)).toEqual(["HTTP/1.1 400"]);
  expect(answers).toContain("HTTP_INVALID");
  client.close();
  expect((await get("victim")).status).toBe(200);
});

test.each([
  "/dashboard/../../package.json",
  "/dashboard/%2e%2e/%2e%2e/package.json",
  "/dashboard/..%2f..%2fpackage.json",
  "/dashboard/..\\..\\package.json",
  "/dashboard//etc/passwd",
  "/../../../../etc/passwd",
  "//etc/passwd",
  "/dashboard/page/index.html",
  "/dashboard/main.js%00.html",
])("the path %s is not found", async (path) => {
  const { status, body } = await rawRequest(http.port, `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`);
  expect([status, JSON.parse(body).error.code]).toEqual([404, "PATH_UNKNOWN"]);
});

import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { RawClient } from "../../../tests/support/clients/raw-http.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { until } from "../../../tests/support/recorder.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { setOf } from "../../engine/keyspace/operation.ts";
import { silentLog } from "../../telemetry/log.ts";
import { type HttpApi, startHttp } from "../server.ts";

let service: StoreService;
let http: HttpApi;
let client: RawClient;

function store(key: string, value: Buffer): void {
  service.execute(setOf(Buffer.from(key), value), () => {});
}

beforeEach(async () => {
  service = new StoreService(systemRuntime);
  store("k", Buffer.from("v"));
  const own = { service, log: silentLog, runtime: systemRuntime, limits: { closeGraceMs: 0 } };
  http = await startHttp({ host: "127.0.0.1", port: 0, ...own });
  client = new RawClient(http.port);
});
afterEach(async () => {
  service.release();
  client.close();
  await http.close();
});

describe("a client that half-closes its connection", () => {
  const put = "PUT /entries/n HTTP/1.1\r\nContent-Length: 1\r\n\r\nv";
  const post = 'POST /set HTTP/1.1\r\nContent-Length: 23\r\n\r\n{"key":"n","value":"v"}';

  it.each([
    ["GET /get?key=k", "GET /get?key=k HTTP/1.1\r\n\r\n"],
    ["GET /entries/k", "GET /entries/k HTTP/1.1\r\n\r\n"],
    ["DELETE /delete?key=k", "DELETE /delete?key=k HTTP/1.1\r\n\r\n"],
    ["PUT /entries/n", put],
    ["POST /set", post],
  ])("receives the response to %s even if the operation is delayed", async (_what, request) => {
    service.hold();
    client.socket.end(request);
    await service.untilHeld(1);
    // Give the server time to see the half-close.
    for (let i = 0; i < 20; i++) await new Promise(setImmediate);
    service.release();
    expect((await client.answer()).status).toBe(200);
    expect(await client.untilClosed()).toBe("");
  });

  it.each(["/cluster", "/metrics", "/lookup?key=k", "/health", "/stats"])(
    "receives the response to GET %s",
    async (path) => {
      client.socket.end(`GET ${path} HTTP/1.1\r\n\r\n`);
      expect((await client.answer()).status).toBe(200);
      expect(await client.untilClosed()).toBe("");
    },
  );

  it("receives the responses to all its pipelined requests", async () => {
    service.hold();
    client.socket.end(`${post}${"GET /get?key=k HTTP/1.1\r\n\r\n".repeat(500)}`);
    await service.untilHeld(1);
    service.release();
    for (let i = 0; i <= 500; i++) expect((await client.answer()).status).toBe(200);
    expect(await client.untilClosed()).toBe("");
  });

  it("keeps receiving server-sent events", async () => {
    client.socket.end("GET /events HTTP/1.1\r\n\r\n");
    await until(() => service.watchers.size === 1, "the watcher is registered");
    for (const watcher of service.watchers)
      watcher.happened([{ id: 7, at_ms: 1, kind: "joined", node: "late" }]);
    await http.close();
    expect(await client.untilClosed()).toContain('"node":"late"');
  });

  it("in the middle of a request receives a 400", async () => {
    client.socket.end(post.slice(0, -1));
    expect((await client.answer()).status).toBe(400);
    expect(await client.untilClosed()).toBe("");
  });
});

describe("a client that pipelines requests without reading the responses", () => {
  it("has at most 64 executed at a time, and receives all responses in order", async () => {
    const count = 5_000;
    for (let i = 0; i < count; i++) store(`${i}`, Buffer.from(`${i}`));
    service.hold();
    const sent = client.send(
      Array.from({ length: count }, (_, i) => `GET /get?key=${i} HTTP/1.1\r\n\r\n`).join(""),
    );
    await service.untilHeld(64);
    for (let i = 0; i < 20; i++) await new Promise(setImmediate);
    expect(service.heldCount).toBe(64);
    service.release();
    for (let i = 0; i < count; i++) expect(JSON.parse((await client.answer()).body).value).toBe(`${i}`);
    await sent;
  });

  it("has only one large value buffered at a time", async () => {
    store("large", Buffer.alloc(16 * 1024 * 1024));
    const before = service.executed;
    client.socket.pause();
    await client.send("GET /entries/large HTTP/1.1\r\n\r\n".repeat(1_000));
    await until(() => service.executed > before, "the first request is executed");
    for (let i = 0; i < 20; i++) await new Promise(setImmediate);
    expect(service.executed).toBe(before + 1);
    client.socket.resume();
    expect((await client.answer()).body.length).toBe(16 * 1024 * 1024);
    expect((await client.answer()).body.length).toBe(16 * 1024 * 1024);
  });
});

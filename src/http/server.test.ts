import { once } from "node:events";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { RawClient, rawRequest } from "../../tests/support/clients/raw-http.ts";
import { StoreService } from "../../tests/support/node/store-service.ts";
import { RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { setOf } from "../engine/keyspace/operation.ts";
import { BufferBudget } from "../net/buffer-budget.ts";
import { silentLog } from "../telemetry/log.ts";
import type { HttpLimits } from "./connection/limits.ts";
import { type HttpApi, startHttp } from "./server.ts";

let service: StoreService;
let http: HttpApi;

async function start(limits: Partial<HttpLimits> = {}, sizeBytesMax = 64 * 1024 * 1024): Promise<void> {
  http = await startHttp({
    host: "127.0.0.1",
    port: 0,
    service,
    log: silentLog,
    runtime: systemRuntime,
    budget: new BufferBudget({ sizeBytesMax, runtime: systemRuntime, log: silentLog }),
    limits: { closeGraceMs: 0, lingerMs: 200, ...limits },
  });
}

async function restart(limits: Partial<HttpLimits>, sizeBytesMax?: number): Promise<void> {
  await http.close();
  await start(limits, sizeBytesMax);
}

function store(key: string, value: string): void {
  service.execute(setOf(Buffer.from(key), Buffer.from(value)), () => {});
}

const get = (key: string): string => `GET /get?key=${key} HTTP/1.1\r\nHost: x\r\n\r\n`;
const post = (body: string): string =>
  `POST /set HTTP/1.1\r\nHost: x\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;

beforeEach(async () => {
  service = new StoreService(systemRuntime);
  await start();
});

afterEach(() => http.close());

describe("the HTTP server at its connection limit", () => {
  it("closes the longest-silent connection with a 503 and serves the others", async () => {
    await restart({ connectionsMax: 2 });
    const served = new RawClient(http.port);
    void served.send(get("k"));
    await served.answer();
    const silent = new RawClient(http.port);
    await once(silent.socket, "connect");
    const late = new RawClient(http.port);
    void late.send(get("k"));
    expect((await late.answer()).status).toBe(404);
    const refusal = await silent.answer();
    expect([refusal.status, refusal.headers.connection]).toEqual([503, "close"]);
    expect(JSON.parse(refusal.body).error.code).toBe("OVERLOADED");
    expect(await silent.untilClosed()).toBe("");
    void served.send(get("k"));
    expect((await served.answer()).status).toBe(404);
  });

  it("closes an idle keep-alive connection, and refuses the new one if all are busy", async () => {
    await restart({ connectionsMax: 1 });
    const idle = new RawClient(http.port);
    void idle.send(get("k"));
    await idle.answer();
    const busy = new RawClient(http.port);
    service.hold();
    void busy.send(get("k"));
    expect((await idle.answer()).status).toBe(503);
    await service.untilHeld(1);
    const late = new RawClient(http.port);
    void late.send(get("k"));
    expect((await late.answer()).status).toBe(503);
    service.release();
    expect((await busy.answer()).status).toBe(404);
  });
});

describe("starting the HTTP server", () => {
  it("reports a port that is in use in one sentence", async () => {
    const second = startHttp({
      host: "127.0.0.1",
      port: http.port,
      service,
      log: silentLog,
      runtime: systemRuntime,
    });
    await expect(second).rejects.toMatchObject({
      code: "PORT_UNUSABLE",
      message: `HTTP can't listen on 127.0.0.1:${http.port}: the port is already in use.`,
    });
  });

  it.each([
    ["192.0.2.1", 0],
    ["127.0.0.1", 70_000],
    ["no-such-host.invalid", 0],
  ])("fails with PORT_UNUSABLE on %s:%i", async (host, port) => {
    const other = startHttp({ host, port, service, log: silentLog, runtime: systemRuntime });
    await expect(other).rejects.toMatchObject({ code: "PORT_UNUSABLE" });
  });
});

describe("the HTTP server", () => {
  it("serves many requests on one connection", async () => {
    const client = new RawClient(http.port);
    for (let i = 0; i < 20; i++) {
      await client.send(post(JSON.stringify({ key: `k${i}`, value: `v${i}` })));
      expect((await client.answer()).status).toBe(200);
      await client.send(get(`k${i}`));
      expect(JSON.parse((await client.answer()).body)).toEqual({
        found: true,
        value: `v${i}`,
        node: "node-1",
      });
    }
    client.close();
  });

  it("responds to pipelined requests in order", async () => {
    for (let i = 0; i < 50; i++) store(`k${i}`, `v${i}`);
    const client = new RawClient(http.port);
    await client.send(Array.from({ length: 50 }, (_, i) => get(`k${i}`)).join(""));
    for (let i = 0; i < 50; i++) expect(JSON.parse((await client.answer()).body).value).toBe(`v${i}`);
    client.close();
  });

  it("closes the connection after Connection: close or an HTTP/1.0 request", async () => {
    for (const request of [
      "GET /health HTTP/1.1\r\nConnection: close\r\n\r\n",
      "GET /health HTTP/1.0\r\n\r\n",
    ]) {
      const client = new RawClient(http.port);
      await client.send(request);
      expect((await client.answer()).status).toBe(200);
      expect(await client.untilClosed()).toBe("");
    }
  });

  it("parses a request that is split in two at any byte", async () => {
    const request = post('{"key":"é","value":"v"}');
    const bytes = Buffer.from(request);
    const client = new RawClient(http.port);
    for (let cut = 1; cut < bytes.length; cut++) {
      await client.send(bytes.subarray(0, cut));
      await new Promise(setImmediate);
      await client.send(bytes.subarray(cut));
      expect((await client.answer()).status).toBe(200);
    }
    client.close();
    expect(service.executed).toBe(bytes.length - 1);
  });

  it("parses a request that arrives byte by byte", async () => {
    const client = new RawClient(http.port);
    for (const byte of Buffer.from(post('{"key":"é","value":"v"}'))) await client.send(Uint8Array.of(byte));
    expect((await client.answer()).body).toBe('{"success":true,"node":"node-1"}');
    client.close();
  });

  it("serves other clients while one sends a body in one-byte chunks", async () => {
    const count = 10_000_000;
    const [one, other] = [new RawClient(http.port), new RawClient(http.port)];
    const head = "PUT /entries/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    let isOver = false;
    const sent = one.send(`${head}${"1\r\nx\r\n".repeat(count)}0\r\n\r\n`);
    const stored = one.answer().then(({ status }) => {
      isOver = true;
      return status;
    });
    let answered = 0;
    for (; !isOver; answered++) {
      await other.send(get("k"));
      await other.answer();
    }
    await sent;
    expect(await stored).toBe(200);
    expect(answered).toBeGreaterThan(10);
  });

  it("accepts chunked bodies", async () => {
    const chunks = ['{"key":', '"k","va', 'lue":"v"}'].map((c) => `${c.length.toString(16)}\r\n${c}\r\n`);
    const request = `POST /set HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n${chunks.join("")}0\r\n\r\n`;
    expect((await rawRequest(http.port, request)).status).toBe(200);
  });

  it("sends 100 Continue to a client that expects it", async () => {
    const client = new RawClient(http.port);
    const body = '{"key":"k","value":"v"}';
    await client.send(`POST /set HTTP/1.1\r\nContent-Length: ${body.length}\r\nExpect: 100-continue\r\n\r\n`);
    expect((await client.answer()).status).toBe(100);
    await client.send(body);
    expect((await client.answer()).status).toBe(200);
    client.close();
  });

  it("sends 413 instead of 100 Continue for an oversized body", async () => {
    const client = new RawClient(http.port);
    await client.send("POST /set HTTP/1.1\r\nContent-Length: 999999999\r\nExpect: 100-continue\r\n\r\n");
    const answer = await client.answer();
    expect([answer.status, JSON.parse(answer.body).error.code]).toEqual([413, "BODY_TOO_LARGE"]);
    expect(await client.untilClosed()).toBe("");
  });

  it("keeps serving after a client disconnects during its operation", async () => {
    service.hold();
    const client = new RawClient(http.port);
    await client.send(get("k"));
    await service.untilHeld(1);
    client.close();
    await once(client.socket, "close");
    await new Promise(setImmediate);
    service.release();
    expect((await rawRequest(http.port, get("k"))).status).toBe(404);
  });

  it("releases the buffer budget of an aborted body", async () => {
    const body = JSON.stringify({ key: "k", value: "v".repeat(150_000) });
    await restart({}, 400_000);
    for (let i = 0; i < 5; i++) {
      const client = new RawClient(http.port);
      await client.send(post(body).slice(0, -1));
      client.socket.end();
      await client.untilClosed();
      client.close();
    }
    expect((await rawRequest(http.port, post(body))).status).toBe(200);
  });

  it("rejects a body that exceeds the buffer budget before receiving it", async () => {
    await restart({}, 200_000);
    const client = new RawClient(http.port);
    await client.send("PUT /entries/k HTTP/1.1\r\nContent-Length: 300000\r\nExpect: 100-continue\r\n\r\n");
    const answer = await client.answer();
    expect(answer.status).toBe(503);
    expect(JSON.parse(answer.body).error).toMatchObject({ code: "OVERLOADED", outcome: "none" });
    client.close();
  });

  it("rejects the largest upload when concurrent uploads exceed the buffer budget", async () => {
    await restart({}, 1_000_000);
    const clients = Array.from({ length: 3 }, () => new RawClient(http.port));
    const head = "PUT /entries/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    const chunk = (count: number): string => `${count.toString(16)}\r\n${"v".repeat(count)}\r\n`;
    const [large, ...small] = clients as [RawClient, RawClient, RawClient];
    await large.send(head + chunk(500_000));
    for (const client of small) await client.send(head + chunk(100_000));
    void large.send(chunk(600_000));
    const answer = await large.answer();
    expect([answer.status, JSON.parse(answer.body).error.code]).toEqual([503, "OVERLOADED"]);
    for (const client of small) {
      await client.send("0\r\n\r\n");
      expect((await client.answer()).status).toBe(200);
    }
    for (const client of clients) client.close();
  });

  it("disconnects clients that don't read their responses when others need the buffer budget", async () => {
    const value = "v".repeat(16 * 1024 * 1024);
    store("k", value);
    const stuck = Array.from({ length: 20 }, () => new RawClient(http.port));
    for (const client of stuck) {
      client.socket.pause();
      await client.send("GET /entries/k HTTP/1.1\r\n\r\n");
    }
    while (service.executed < 21) await new Promise(setImmediate);
    expect((await rawRequest(http.port, "GET /entries/k HTTP/1.1\r\n\r\n")).body).toBe(value);
    for (const client of stuck) client.close();
  });
});

describe("HTTP timeouts", () => {
  it.each([
    ["headers", "GET /health HTTP/1.1\r\nX: "],
    ["body", "POST /set HTTP/1.1\r\nContent-Length: 100\r\n\r\n{"],
  ])("a request with incomplete %s gets a 408", async (_what, request) => {
    await restart({ headersTimeoutMs: 100, requestTimeoutMs: 200, timeoutCheckMs: 50 });
    const client = new RawClient(http.port);
    await client.send(request);
    const answer = await client.answer();
    expect([answer.status, JSON.parse(answer.body).error.code]).toEqual([408, "HTTP_TIMEOUT"]);
    await client.untilClosed();
  });

  it("a connection without traffic is closed", async () => {
    await restart({ inactivityMs: 100 });
    service.hold();
    const client = new RawClient(http.port);
    await client.send(get("k"));
    expect(await client.untilClosed()).toBe("");
    service.release();
  });
});

describe("closing the HTTP server", () => {
  it("finishes requests in progress and refuses new connections", async () => {
    store("k", "v");
    service.hold();
    const client = new RawClient(http.port);
    await client.send(get("k"));
    await service.untilHeld(1);
    const closed = http.close();
    const late = new RawClient(http.port);
    expect(await late.untilClosed()).toBe("");
    service.release();
    expect((await client.answer()).status).toBe(200);
    await closed;
    expect(await client.untilClosed()).toBe("");
  });

  it("completes a response that is larger than the socket buffers", async () => {
    await restart({ closeTimeoutMs: 60_000 });
    store("k", "v".repeat(16 * 1024 * 1024));
    const client = new RawClient(http.port);
    client.socket.pause();
    await client.send(get("k"));
    while (service.executed < 2) await new Promise(setImmediate);
    const closed = http.close();
    client.socket.resume();
    expect(JSON.parse((await client.answer()).body).value.length).toBe(16 * 1024 * 1024);
    await closed;
  });

  it("lets idle connections send one last request, and answers it with Connection: close", async () => {
    await restart({ closeGraceMs: 10_000, closeTimeoutMs: 20_000 });
    const client = new RawClient(http.port);
    await client.send(get("k"));
    expect((await client.answer()).headers.connection).toBe("keep-alive");
    const closed = http.close();
    await client.send(get("k") + get("k"));
    expect((await client.answer()).headers.connection).toBe("close");
    expect(await client.untilClosed()).toBe("");
    await closed;
    expect(service.executed).toBe(2);
  });

  it("waits at most closeTimeoutMs", async () => {
    await restart({ closeTimeoutMs: 100 });
    service.hold();
    const client = new RawClient(http.port);
    await client.send(get("k"));
    await service.untilHeld(1);
    await http.close();
    expect(await client.untilClosed()).toBe("");
    service.release();
  });

  it("is idempotent", async () => {
    await Promise.all([http.close(), http.close()]);
  });
});

describe("when the cache service fails, the HTTP server", () => {
  it.each([
    ["DEADLINE_EXCEEDED", "unknown", 503],
    ["DEADLINE_EXCEEDED", "none", 503],
    ["OVERLOADED", "none", 503],
    ["LINK_LOST", "unknown", 503],
    ["CLOSED", "none", 503],
  ] as const)("returns %s with outcome %s", async (code, outcome, status) => {
    service.failure = new RingcacheError(code, "Why.", { outcome });
    for (const request of [
      get("k"),
      post('{"key":"k","value":"v"}'),
      "DELETE /delete?key=k HTTP/1.1\r\n\r\n",
    ]) {
      const answer = await rawRequest(http.port, request);
      expect(answer.status).toBe(status);
      expect(JSON.parse(answer.body)).toEqual({ error: { code, message: "Why.", outcome } });
    }
  });

  it("returns INTERNAL for an unexpected exception and stays up", async () => {
    service.stats = () => {
      throw new TypeError("a bug");
    };
    const answer = await rawRequest(http.port, "GET /stats HTTP/1.1\r\n\r\n");
    expect([answer.status, JSON.parse(answer.body).error.code]).toEqual([500, "INTERNAL"]);
    expect((await rawRequest(http.port, get("k"))).status).toBe(404);
  });
});

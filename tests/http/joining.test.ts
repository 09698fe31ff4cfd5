/** Requests to a node that is still joining: over HTTP behind nginx, and on its Redis port. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RawClient } from "../support/clients/raw-http.ts";
import { freePort } from "../support/free-port.ts";
import { Cluster, eventually, type NodeProcess } from "../support/processes/node-process.ts";
import { encode, RespConnection } from "../support/redis/resp.ts";
import { needsPrograms } from "../support/requirements.ts";
import { startNginx } from "../support/servers/nginx.ts";

interface Joining {
  readonly node: NodeProcess;
  readonly httpPort: number;
  readonly redisPort: number;
  /** Starts the member that the node is waiting for. */
  admit(): Promise<unknown>;
}

const reason = /joiner is still joining the ring: waiting for a member/;

/** A client has its ports open, but can't join until a member exists. The default deadline outlasts any test. */
async function startJoining(deadline = "10m", ...more: string[]): Promise<Joining> {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-joining-"));
  const cluster = new Cluster(folder);
  onTestFinished(async () => {
    await cluster.end();
    rmSync(folder, { recursive: true });
  });
  const [httpPort, redisPort] = [await freePort(), await freePort()];
  const node = cluster.spawn("joiner", {
    http: `127.0.0.1:${httpPort}`,
    args: ["--role", "client", "--redis", `127.0.0.1:${redisPort}`, "--request-deadline", deadline, ...more],
  });
  const ready = async (): Promise<string> => (await fetch(`http://127.0.0.1:${httpPort}/ready`)).text();
  await eventually(ready, (text) => reason.test(text), "the node waits for a member");
  return { node, httpPort, redisPort, admit: () => cluster.start("member", { args: ["--partitions", "8"] }) };
}

/** Resolves once the node has read the requests, which the response to a leading `/health` shows. */
async function pipelineHttp(port: number, requests: readonly string[]): Promise<RawClient> {
  const client = new RawClient(port);
  onTestFinished(() => client.close());
  const texts = ["GET /health", ...requests].map((request) => {
    const [method, path, body = ""] = request.split(" ");
    return `${method} ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  });
  await client.send(texts.join(""));
  expect((await client.answer()).status).toBe(200);
  return client;
}

/** As {@link pipelineHttp}, with a leading PING. The function that it resolves with reads all replies. */
async function pipelineRedis(port: number, commands: readonly string[]): Promise<() => Promise<string[]>> {
  const client = await RespConnection.connect(port);
  onTestFinished(() => client.close());
  await client.send(Buffer.concat(["PING", ...commands].map((command) => encode(command.split(" ")))));
  expect(String(await client.reply())).toBe("+PONG\r\n");
  return async () => {
    const replies: string[] = [];
    for (const _ of commands)
      replies.push(
        String(await client.reply())
          .trim()
          .replaceAll("\r\n", " "),
      );
    return replies;
  };
}

test("behind nginx, data requests wait for the join, while probes and pages are answered at once", async (context) => {
  needsPrograms(context, "nginx");
  const { httpPort, admit } = await startJoining();
  const nginx = await startNginx(`location / { proxy_pass http://127.0.0.1:${httpPort}/; }`);
  onTestFinished(() => nginx.stop());
  const statusesOf = async (expected: Record<string, number>): Promise<Record<string, number>> => {
    const entries = Object.keys(expected).map(async (request) => {
      const [method, path, given] = request.split(" ");
      const body = method === "PUT" ? Buffer.alloc(900_000) : given;
      const response = await fetch(`http://127.0.0.1:${nginx.port}${path}`, { method, body });
      await response.body?.cancel();
      return [request, response.status];
    });
    return Object.fromEntries(await Promise.all(entries));
  };
  const waiting = {
    'POST /set {"key":"a","value":"v"}': 200,
    "GET /get?key=none": 404,
    "DELETE /delete?key=none": 200,
    "PUT /entries/large": 200,
    "GET /entries/none": 404,
    "HEAD /entries/none": 404,
    "DELETE /entries/none": 200,
    'POST /invalidate {"tag":"t"}': 200,
    "GET /owner?key=a": 200,
    "GET /lookup?key=a": 200,
    "GET /keys": 200,
    "POST /export?partition=0": 200,
    "GET /cluster": 200,
    "GET /events": 200,
    "GET /namespaces": 200,
    "GET /slowlog": 200,
  };
  const answered = statusesOf(waiting);
  const immediate = {
    "GET /health": 200,
    "GET /ready": 503,
    "GET /metrics": 503,
    "GET /stats": 503,
    "GET /status": 503,
    "POST /drain": 503,
    "GET /": 200,
    "GET /dashboard/main.js": 200,
    "GET /openapi.json": 200,
    "GET /unknown": 404,
  };
  expect(await statusesOf(immediate)).toEqual(immediate);
  await admit();
  expect(await answered).toEqual(waiting);
});

test("pipelined requests that waited for the join execute in their order", async () => {
  const { httpPort, redisPort, admit } = await startJoining();
  const numbers = Array.from({ length: 100 }, (_, i) => i + 1);
  const http = await pipelineHttp(
    httpPort,
    numbers.flatMap((i) => [`POST /set {"key":"k","value":"${i}"}`, "GET /entries/k"]),
  );
  const pipelines = [
    [numbers.map(() => "INCR n"), numbers.map((i) => `:${i}`)],
    [
      ["SET a 0", "SELECT 1", "SET a 1", "GET a", "SELECT 0", "GET a"],
      ["+OK", "+OK", "+OK", "$1 1", "+OK", "$1 0"],
    ],
    [
      ["MULTI", "INCR {x}", "INCR {y}", "EXEC"],
      ["+OK", "+QUEUED", "+QUEUED", "*2 :1 :1"],
    ],
    [["WATCH w"], ["+OK"]],
    [["EVAL return(7) 0"], [":7"]],
    [["KEYS none*"], ["*0"]],
    [[`EXISTS ${"none ".repeat(5_000)}none`], [":0"]],
  ] as const;
  const readers = await Promise.all(pipelines.map(([commands]) => pipelineRedis(redisPort, commands)));
  expect(await (await pipelineRedis(redisPort, ["INFO persistence"]))()).toEqual([
    expect.stringContaining("loading:1"),
  ]);
  await admit();
  for (const i of numbers)
    expect([(await http.answer()).status, (await http.answer()).body]).toEqual([200, String(i)]);
  expect(await Promise.all(readers.map((read) => read()))).toEqual(pipelines.map(([, replies]) => replies));
});

test("only authenticated Redis commands wait for the join, and later input stays behind them", async () => {
  const { redisPort, admit } = await startJoining("10m", "--redis-password", "s3cret");
  const client = await RespConnection.connect(redisPort);
  onTestFinished(() => client.close());
  expect(String(await client.command("GET", "k"))).toMatch(/^-NOAUTH/);
  await client.send(
    Buffer.concat(
      [
        ["AUTH", "s3cret"],
        ["GET", "k"],
      ].map(encode),
    ),
  );
  expect(String(await client.reply())).toBe("+OK\r\n");
  await client.send(Buffer.concat([["RESET"], ["GET", "k"]].map(encode)));
  await admit();
  for (const reply of [/^\$-1/, /^\+RESET/, /^-NOAUTH/]) expect(String(await client.reply())).toMatch(reply);
});

// The test would time out if each request of a pipeline waited for a deadline of its own.
test.each([
  ["at their deadline", "1s"],
  ["when the node is stopped", "10m"],
])("waiting requests fail with the reason %s", async (_, deadline) => {
  const { node, httpPort, redisPort } = await startJoining(deadline);
  const count = 500;
  const http = await pipelineHttp(httpPort, Array(count).fill('POST /set {"key":"k","value":"v"}'));
  const read = await pipelineRedis(redisPort, Array(count).fill("SET k v"));
  const isStopped = deadline === "10m";
  const stopped = isStopped ? node.terminate() : undefined;
  // A server that is closing ends an HTTP connection after the response in progress.
  for (let i = 0; i < (isStopped ? 1 : count); i++) {
    const { status, body } = await http.answer();
    const error = { code: "NOT_READY", message: expect.stringContaining("still joining"), outcome: "none" };
    expect([status, JSON.parse(body)]).toEqual([503, { error }]);
    if (!isStopped) expect(body).toMatch(reason);
  }
  expect(await read()).toEqual(Array(count).fill(expect.stringMatching(/^-LOADING joiner is still joining/)));
  await stopped;
});

test("requests beyond the memory limit for waiting fail at once, and the others are served", async () => {
  const { httpPort, admit } = await startJoining("10m", "--max-buffers", "32MiB");
  const clients: RawClient[] = [];
  for (let i = 0; i < 200; i++)
    clients.push(await pipelineHttp(httpPort, [`PUT /entries/k ${"v".repeat(200_000)}`]));
  expect((await clients.at(-1)!.answer()).body).toMatch(reason);
  await admit();
  expect((await clients[0]!.answer()).status).toBe(200);
});

/** Conditional requests, content codings and entry options, against a cluster of two nodes. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { deflateSync, gzipSync } from "node:zlib";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { systemRuntime } from "../../src/base/runtime.ts";
import { type CommandLine, parse } from "../../src/cli/args/parse.ts";
import { urlOrDev } from "../../src/cli/client/find-dev.ts";
import { RawClient, rawRequest } from "../support/clients/raw-http.ts";
import { Program } from "../support/processes/node-process.ts";

const programs: Program[] = [];
let urls: string[];
let sent = 0;

async function startDev(): Promise<string[]> {
  const program = new Program("dev --nodes 2 --partitions 2 --http 127.0.0.1:0 --redis off".split(" "));
  programs.push(program);
  await program.until(() => program.stdout.includes("Ctrl-C") || undefined, "dev starts", 60_000);
  return [...program.stdout.matchAll(/^ {2}node-\d+ +(http\S+)/gm)].map(([, url]) => url!);
}

beforeAll(async () => {
  urls = await startDev();
});
afterAll(() => Promise.all(programs.map((program) => program.kill())));

type Fields = Record<string, string>;

/** Alternates between the nodes, so that half of the requests are forwarded. */
function send(method: string, path: string, headers: Fields = {}, body?: string | Buffer): Promise<Response> {
  return fetch(urls[sent++ % 2] + path, { method, headers, body: body as string });
}

const put = (key: string, body: string | Buffer, headers?: Fields): Promise<Response> =>
  send("PUT", `/entries/${key}`, headers, body);
const get = (key: string, headers?: Fields): Promise<Response> => send("GET", `/entries/${key}`, headers);
const stored = async (key: string): Promise<string> => (await get(key)).text();
const etagOf = ({ headers }: Response): string => headers.get("etag")!;

test.each([
  ["GET", "If-None-Match", "NEW", 304],
  ["HEAD", "If-None-Match", '"a,b", W/NEW', 304],
  ["GET", "If-None-Match", "OLD", 200],
  ["GET", "If-Match", "OLD", 412],
  ["PUT", "If-None-Match", "*", 412],
  ["PUT", "If-None-Match", "OLD", 200],
  ["PUT", "If-Match", "OLD", 412],
  ["PUT", "If-Match", "W/NEW", 412],
  ["PUT", "If-Match", "OLD, NEW", 200],
  ["PUT", "If-Match", "*", 200],
  ["PUT", "If-Match", "unquoted", 400],
  ["PUT", "Content-Range", "bytes 0-0/3", 400],
  ["PUT", "Content-Encoding", "gzip", 400],
  ["PUT", "Content-Encoding", "zstd", 415],
  ["DELETE", "If-Match", "OLD", 412],
  ["DELETE", "If-Match", "NEW", 200],
  ["DELETE", "If-Match", "*", 200],
])(
  "%s with %s: %s gets %i, and changes the entry only if it succeeds",
  async (method, name, value, status) => {
    const [old, current] = [etagOf(await put("k", "old")), etagOf(await put("k", "new"))];
    const headers = { [name]: value.replace("OLD", old).replace("NEW", current) };
    expect((await send(method, "/entries/k", headers, method === "PUT" ? "x" : undefined)).status).toBe(
      status,
    );
    expect((await stored("k")) !== "new").toBe(status === 200 && method !== "GET");
  },
);

test.each([
  ["gzip, chunked", 400, "old"],
  ["Chunked", 200, "new"],
])("Transfer-Encoding: %s gets %i", async (coding, status, value) => {
  await put("coded", "old");
  const request = `PUT /entries/coded HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: ${coding}\r\n\r\n3\r\nnew\r\n0\r\n\r\n`;
  const answer = await rawRequest(Number(new URL(urls[0]!).port), request);
  expect([answer.status, await stored("coded")]).toEqual([status, value]);
});

test("If-Match on a missing entry is 412 for writes and 404 for reads", async () => {
  const headers = { "If-Match": "*" };
  expect((await put("none", "x", headers)).status).toBe(412);
  expect((await send("POST", "/set", headers, '{"key":"none","value":"x"}')).status).toBe(412);
  expect((await send("DELETE", "/entries/none", headers)).status).toBe(412);
  expect((await get("none", headers)).status).toBe(404);
});

test("of concurrent conditional writes exactly one succeeds", async () => {
  const race = async (headers: Fields): Promise<void> => {
    const statuses = await Promise.all(
      Array.from({ length: 20 }, async (_, i) => (await put("race", `${i}`, headers)).status),
    );
    expect(statuses.filter((status) => status !== 412)).toEqual([200]);
    expect(await stored("race")).toBe(`${statuses.indexOf(200)}`);
  };
  await race({ "If-None-Match": "*" });
  await race({ "If-Match": etagOf(await get("race")) });
});

test("a new cluster doesn't repeat the ETags of an earlier one", async () => {
  const first = async (body: string): Promise<string> =>
    etagOf(await fetch(`${(await startDev())[0]}/entries/k`, { method: "PUT", body }));
  expect(await first("a")).not.toBe(await first("b"));
});

test("values and 404s have Cache-Control", async () => {
  await put("k", "v");
  const answers = await Promise.all(
    ["/entries/k", "/entries/none", "/get?key=k", "/get?key=none"].map((path) => send("GET", path)),
  );
  expect(answers.map(({ headers }) => headers.get("cache-control"))).toEqual([
    "private, no-cache",
    "no-store",
    "no-store",
    "no-store",
  ]);
});

test.each([
  ["gzip", gzipSync],
  ["deflate", deflateSync],
])("a %s body is decoded within the size limit", async (coding, encode) => {
  const headers = { "Content-Encoding": coding };
  const value = randomBytes(500_000).toString("hex");
  expect((await put(coding, encode(value), headers)).status).toBe(200);
  expect((await put(coding, encode(Buffer.alloc(16 * 1024 ** 2 + 1)), headers)).status).toBe(413);
  expect((await put(coding, encode("truncated").subarray(0, -3), headers)).status).toBe(400);
  expect([await stored(coding), await stored(coding)]).toEqual([value, value]);
  await send("POST", "/set", headers, encode(JSON.stringify({ key: coding, value: "json" })));
  expect(await stored(coding)).toBe("json");
});

test("a pipelined read doesn't overtake a compressed conditional write", async () => {
  const client = new RawClient(Number(new URL(urls[0]!).port));
  const body = gzipSync("first").toString("latin1");
  const headers = `If-None-Match: *\r\nContent-Encoding: gzip\r\nContent-Length: ${body.length}`;
  await client.send(
    Buffer.from(
      `PUT /entries/p HTTP/1.1\r\n${headers}\r\n\r\n${body}GET /entries/p HTTP/1.1\r\n\r\n`,
      "latin1",
    ),
  );
  expect([(await client.answer()).status, (await client.answer()).status]).toEqual([200, 200]);
  client.close();
});

const set = (query: string, fields: object): Promise<Response> =>
  send("POST", `/set${query}`, {}, `\ufeff${JSON.stringify({ key: "s", value: "v", ...fields })}\r\n`);

test.each([
  ["", { TTL: 60 }, 1],
  ["", { ttl: "120" }, 2],
  ["", { ttl: "10m" }, 10],
  ["", { ttl: null, tags: null }, 0],
  ["", { ttl: 60, TTL: 600 }, 1],
  ["?ttl=120", {}, 2],
  ["?TTL=5+min", {}, 5],
  ["?ttl=600", { ttl: 60 }, 1],
])("/set%s with a BOM and %j sets a TTL of %i minutes", async (query, fields, minutes) => {
  expect((await set(query, fields)).status).toBe(200);
  expect(Math.ceil(Number((await get("s")).headers.get("ringcache-ttl")) / 60)).toBe(minutes);
});

test.each([
  ["", { tags: ["a", "b"] }],
  ["", { Tag: "b" }],
  ["?tags=a,b", {}],
  ["?tag=b", { tags: ["a"] }],
])("/set%s with %j tags the entry", async (query, fields) => {
  await set(query, fields);
  expect(await stored("s")).toBe("v");
  await send("POST", "/invalidate", {}, '{"tag":"b","mode":"DELETE"}');
  expect((await get("s")).status).toBe(404);
});

test("/set refuses tags that it can't store", async () => {
  for (const tags of [[1], [["a"]], [""], { a: "b" }, ["x".repeat(256)], Array(65).fill("a")]) {
    expect((await set("", { tags })).status).toBe(400);
  }
});

test("another program's port is not taken for a node, and ringcache dev is found instead", async () => {
  const other = createServer((_req, res) => res.end("a web page"));
  await once(other.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void other.close());
  const args = ["get", "k", "--url", `127.0.0.1:${(other.address() as AddressInfo).port}`];
  const { values } = parse(args, {}) as CommandLine;
  expect(await urlOrDev({ values, runtime: systemRuntime }, urls[0])).toBe(urls[0]);
  const program = new Program(args);
  expect([(await program.exited).code, program.stdout]).toEqual([1, ""]);
});

/** Tests `/entries/KEY` with curl. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterAll, expect, test, vi } from "vitest";
import { RawClient, rawRequest } from "../../../tests/support/clients/raw-http.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { beforeAllWith } from "../../../tests/support/requirements.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import { foundOf } from "../../engine/operations/types/entries.ts";
import { succeeded } from "../../engine/results/result.ts";
import { silentLog } from "../../telemetry/log.ts";
import { type HttpApi, startHttp } from "../server.ts";

const mebi = 1024 * 1024;
const service = new StoreService(systemRuntime);
let http: HttpApi;

beforeAllWith(["curl"], async () => {
  const own = { service, log: silentLog, runtime: systemRuntime, limits: { closeGraceMs: 0 } };
  http = await startHttp({ host: "127.0.0.1", port: 0, ...own });
});
afterAll(() => http?.close());

/** Runs curl against `/entries/KEY`. Throws if its exit code is not 0. */
async function curl(
  path: string,
  args: readonly string[] = [],
  input: Buffer = Buffer.alloc(0),
): Promise<Buffer> {
  const url = `http://127.0.0.1:${http.port}/entries/${path}`;
  const child = spawn("curl", ["-sS", "--max-time", "60", "--path-as-is", ...args, url]);
  const chunks: Buffer[] = [];
  const complaints: Buffer[] = [];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => complaints.push(chunk));
  // curl may exit without reading all of its input.
  child.stdin.on("error", () => {});
  child.stdin.end(input);
  const [code] = (await once(child, "close")) as [number];
  if (code !== 0) throw new Error(`curl ended with ${code}: ${Buffer.concat(complaints)}`);
  return Buffer.concat(chunks);
}

const upload = ["-T", "-"];

test("HEAD and a 304 don't read the value", async () => {
  const url = `http://127.0.0.1:${http.port}/entries/large`;
  const etag = (await fetch(url, { method: "PUT", body: Buffer.alloc(2 * mebi) })).headers.get("ETag")!;
  const execute = vi.spyOn(service, "execute");
  const head = await fetch(url, { method: "HEAD" });
  const unchanged = await fetch(url, { headers: { "If-None-Match": etag } });
  const codes = execute.mock.calls.flatMap(([request]) => partsOf(request).map(({ code }) => code));
  execute.mockRestore();
  expect([head.headers.get("Content-Length"), head.headers.get("ETag")]).toEqual([`${2 * mebi}`, etag]);
  expect([unchanged.status, codes.includes(Code.get)]).toEqual([304, false]);
  const changed = await fetch(url, { headers: { "If-None-Match": '"other"' } });
  expect([changed.headers.get("ETag"), (await changed.bytes()).length]).toEqual([etag, 2 * mebi]);
});

test("PUT, GET, HEAD and DELETE work on a binary value", async () => {
  const value = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  expect((await curl("some%00key", upload, value)).toString()).toBe('{"success":true,"node":"node-1"}');
  expect(await curl("some%00key")).toEqual(value);
  const asText = await fetch(`http://127.0.0.1:${http.port}/get?key=some%00key`);
  expect([asText.status, await asText.text()]).toEqual([409, expect.stringContaining("/entries/KEY")]);
  const head = (await curl("some%00key", ["-I"])).toString();
  expect(head).toMatch(
    /^HTTP\/1.1 200 OK\r\nContent-Type: application\/octet-stream\r\nContent-Length: 256\r\n/,
  );
  expect(head).toContain("Ringcache-Node: node-1");
  expect(head).not.toContain("Ringcache-Ttl");
  expect((await curl("some%00key", ["-X", "DELETE"])).toString()).toBe('{"deleted":true,"node":"node-1"}');
  const gone = await curl("some%00key", ["-w", " %{http_code}"]);
  expect(gone.toString()).toBe('{"found":false,"node":"node-1"} 404');
});

test("PUT sets an entry's tags and stale period from the query", async () => {
  const stored = await curl("tagged?ttl=0.001&stale=60&tag=org%3A7&tag=vip", upload, Buffer.from("v"));
  expect(stored.toString()).toBe('{"success":true,"node":"node-1"}');
  const found = await new Promise((resolve) => {
    service.execute(ofKey(Code.find, Buffer.from("tagged")), (_error, result) => {
      const { value, tags, isStale } = foundOf(succeeded(result))!;
      resolve([value.toString(), tags.map(String), isStale]);
    });
  });
  expect(found).toEqual(["v", ["org:7", "vip"], true]);
  for (const wrong of ["tag=", "stale=soon", `tag=${"x".repeat(256)}`]) {
    expect((await curl(`tagged?${wrong}`, upload, Buffer.from("w"))).toString()).toContain("FIELD_INVALID");
  }
});

test("PUT accepts 16 MiB with or without Content-Length, and rejects one byte more immediately", async () => {
  const value = randomBytes(16 * mebi);
  const announced = ["-T", "-", "-H", `Content-Length: ${value.length}`, "-H", "Transfer-Encoding:"];
  for (const args of [upload, announced]) {
    await curl("large", args, value);
    expect((await curl("large")).equals(value)).toBe(true);
    await curl("large", ["-X", "DELETE"]);
  }
  const client = new RawClient(http.port);
  await client.send(
    `PUT /entries/large HTTP/1.1\r\nContent-Length: ${value.length + 1}\r\nExpect: 100-continue\r\n\r\n`,
  );
  const refused = await client.answer();
  expect([refused.status, JSON.parse(refused.body).error.code]).toEqual([413, "VALUE_TOO_LARGE"]);
  expect(await client.untilClosed()).toBe("");
  const counted = await curl(
    "large",
    [...upload, "-w", " %{http_code}"],
    Buffer.concat([value, Buffer.of(1)]),
  );
  expect(counted.toString()).toMatch(/"VALUE_TOO_LARGE".* 413$/);
});

test("a key in the path may contain any bytes, including unescaped slashes", async () => {
  for (const key of ["a/b//c", "a+b", "%FF%00%2F", "%E2%82%AC", "get?ttl=0"]) {
    await curl(key, upload, Buffer.from(key));
    expect((await curl(key)).toString()).toBe(key);
  }
  // The JSON API sees the same entry.
  const answer = await rawRequest(http.port, "GET /get?key=%E2%82%AC HTTP/1.1\r\n\r\n");
  expect(JSON.parse(answer.body).value).toBe("%E2%82%AC");
});

test("PUT takes a TTL in seconds, and Ringcache-Ttl reports the remaining time", async () => {
  await curl("brief?ttl=90.5", upload, Buffer.from("v"));
  const left = Number(/^Ringcache-Ttl: ([\d.]+)\r$/m.exec((await curl("brief", ["-I"])).toString())?.[1]);
  expect(left).toBeGreaterThan(30);
  expect(left).toBeLessThanOrEqual(90.5);
  const refused = await curl("brief?ttl=soon", [...upload, "-w", " %{http_code}"], Buffer.from("w"));
  expect(refused.toString()).toMatch(/"FIELD_INVALID".* 400$/);
  expect((await curl("brief")).toString()).toBe("v");
});

test.each([
  ["POST", "k", 405, "METHOD_NOT_ALLOWED"],
  ["GET", "", 400, "KEY_MISSING"],
  ["GET", "%zz", 400, "URL_INVALID"],
  ["PUT", "k".repeat(65_537), 400, "KEY_TOO_LONG"],
])("%s of /entries/%.5s: %i %s", async (method, key, status, code) => {
  const answer = await rawRequest(
    http.port,
    `${method} /entries/${key} HTTP/1.1\r\nContent-Length: 1\r\n\r\nx`,
  );
  expect([answer.status, JSON.parse(answer.body).error.code]).toEqual([status, code]);
});

/** Uncollected garbage would distort the memory measurement. */
setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

function usedBytes(): number {
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

test("a body sent in one-byte chunks has no per-chunk memory overhead", async () => {
  const client = new RawClient(http.port);
  await client.send("PUT /entries/slow HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n");
  const chunks = Buffer.from("1\r\nx\r\n".repeat(10_000));
  const before = usedBytes();
  for (let i = 0; i < 20; i++) await client.send(chunks);
  expect(usedBytes() - before).toBeLessThan(20_000_000);
  await client.send("0\r\n\r\n");
  expect((await client.answer()).status).toBe(200);
  client.close();
  expect((await curl("slow")).length).toBe(200_000);
});

test("POST /invalidate removes the entries with a tag immediately, and rejects an invalid tag or mode", async () => {
  await curl("tagged?tag=org%3A7&tag=b", upload, Buffer.from("v"));
  await curl("other?tag=c", upload, Buffer.from("v"));
  const invalidate = async (body: string): Promise<unknown> => {
    const response = await fetch(`http://127.0.0.1:${http.port}/invalidate`, { method: "POST", body });
    const answer = (await response.json()) as { error?: { code: string } };
    return [response.status, answer.error?.code];
  };
  expect(await invalidate('{"tag":"org:7"}')).toEqual([200, undefined]);
  expect((await curl("tagged")).toString()).toBe('{"found":false,"node":"node-1"}');
  expect((await curl("other")).toString()).toBe("v");
  const long = JSON.stringify({ tag: "t".repeat(256) });
  for (const body of [
    "{}",
    '{"tag":""}',
    '{"tag":7}',
    '{"tag":"c","mode":"drop"}',
    '{"tag":"c","mode":1}',
    long,
  ]) {
    expect(await invalidate(body)).toEqual([400, "FIELD_INVALID"]);
  }
  expect(await invalidate("[]")).toEqual([400, "BODY_NOT_JSON"]);
  expect((await curl("other")).toString()).toBe("v");
});

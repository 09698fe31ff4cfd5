import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Code, operation } from "../../engine/keyspace/operation.ts";
import { execute } from "../../engine/operations/execute.ts";
import { decodeChunk } from "../../node/backup/chunk.ts";
import { imagesOf } from "../../node/backup/exported-partition.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { silentLog } from "../../telemetry/log.ts";
import { type HttpApi, startHttp } from "../server.ts";

const service = new StoreService(systemRuntime);
let http: HttpApi;
let store: PartitionStore;

beforeAll(async () => {
  const own = { service, log: silentLog, runtime: systemRuntime, limits: { closeGraceMs: 0 } };
  http = await startHttp({ host: "127.0.0.1", port: 0, ...own });
});
afterAll(() => http.close());
beforeEach(() => {
  store = new PartitionStore({ seed: { low: 1, high: 2 } });
});

async function post(path: string, body?: Buffer): Promise<{ status: number; bytes: Buffer }> {
  const response = await fetch(`http://127.0.0.1:${http.port}${path}`, { method: "POST", body });
  return { status: response.status, bytes: Buffer.from(await response.arrayBuffer()) };
}

const imageOf = (entries: PartitionStore): Buffer => entries.image(0, Number.POSITIVE_INFINITY).image;

test("an import skips entries that have expired by the image's clock, and overwrites existing keys only with replace", async () => {
  // A clock that is years behind.
  store.set(Buffer.from("a"), Buffer.from("1"), 0);
  store.set(Buffer.from("b"), Buffer.from("2"), 5_000);
  store.set(Buffer.from("c"), Buffer.from("3"), 1_000);
  const first = await post("/import?now=2000", imageOf(store));
  expect([first.status, JSON.parse(first.bytes.toString())]).toEqual([
    200,
    { stored: 2, kept: 0, expired: 1 },
  ]);
  const leftMs = service.expiresAtMs("b")! - Date.now();
  expect(leftMs).toBeGreaterThan(1_000);
  expect(leftMs).toBeLessThanOrEqual(3_000);
  store.set(Buffer.from("a"), Buffer.from("4"), 0);
  expect(JSON.parse((await post("/import?now=2000", imageOf(store))).bytes.toString())).toMatchObject({
    kept: 2,
  });
  const replaced = await post("/import?now=2000&replace=true", imageOf(store));
  expect(JSON.parse(replaced.bytes.toString())).toMatchObject({ stored: 2, kept: 0 });
  const chunk = decodeChunk((await post("/export?partition=0")).bytes);
  expect([chunk.kind, chunk.end?.entries]).toEqual(["image", 2]);
  expect(chunk.bytes.includes("a4")).toBe(true);
});

test.each([
  ["an invalid image", "/import?now=1", () => Buffer.from("no image of anything")],
  [
    "too many entries",
    "/import?now=1",
    () => {
      for (let i = 0; i < 10_000; i++) store.set(Buffer.from(`${i}`), Buffer.alloc(0), 0);
      return imageOf(store);
    },
  ],
  [
    "a key that is too long",
    "/import?now=1",
    () => {
      store.set(Buffer.alloc(70_000, "k"), Buffer.alloc(0), 0);
      return imageOf(store);
    },
  ],
  [
    "a part of a collection outside a batch",
    "/import?now=1",
    () => {
      const keyspace = new Keyspace(store);
      keyspace.begin(0, 1, false);
      const names = Array.from({ length: 9_000 }, (_, i) => Buffer.from(`member ${i}`));
      execute(keyspace, operation(Code.setAdd, [Buffer.from("set")], { names }));
      return [...imagesOf(store)][0]!;
    },
  ],
  ["no `now` parameter", "/import", () => imageOf(store)],
  ["a negative partition", "/export?partition=-1", () => Buffer.alloc(0)],
  ["an out-of-range partition", "/export?partition=197", () => Buffer.alloc(0)],
])("an import or export with %s is rejected and writes nothing", async (_, path, body) => {
  const before = service.stats().entries;
  const { status, bytes } = await post(path, body());
  expect([status, JSON.parse(bytes.toString())]).toMatchObject([400, { error: { code: "FIELD_INVALID" } }]);
  expect(service.stats().entries).toBe(before);
});

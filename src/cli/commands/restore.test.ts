/**
 * Tests restoring folders, and interrupted restores. `tests/persistence/restore.test.ts` covers types and
 * sizes on a cluster.
 */
import { mkdir, mkdtemp, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ask } from "../../../tests/support/command.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { BackupWriter } from "../../disk/backup-file.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../../engine/keyspace/operation.ts";
import { execute, partsOf } from "../../engine/operations/execute.ts";
import { foundOf, putOf } from "../../engine/operations/types/entries.ts";
import type { Result } from "../../engine/results/result.ts";
import { succeeded } from "../../engine/results/result.ts";
import { type HttpApi, startHttp } from "../../http/server.ts";
import { imagesOf } from "../../node/backup/exported-partition.ts";
import { Type } from "../../storage/extension.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { silentLog } from "../../telemetry/log.ts";

let service: StoreService;
let http: HttpApi;
let data: string;
let attic: string;

beforeEach(async () => {
  service = new StoreService(systemRuntime);
  const options = { service, log: silentLog, runtime: systemRuntime, limits: { closeGraceMs: 0 } };
  http = await startHttp({ host: "127.0.0.1", port: 0, ...options });
  data = await mkdtemp(join(tmpdir(), "ringcache-restore-"));
  attic = join(data, "attic");
  await mkdir(attic);
});
afterEach(async () => {
  await http.close();
  await rm(data, { recursive: true });
});

const key = Buffer.from("key");
const set = (name: string, value: string, expiry = 0): Operation =>
  setOf(Buffer.from(name), Buffer.from(value), expiry);
/** 2 MB in 20 members. */
const largeSet = Array.from({ length: 20 }, (_, i) =>
  operation(Code.setAdd, [key], { names: [Buffer.alloc(100_000, i)] }),
);
const restore = (...args: string[]): ReturnType<typeof ask> =>
  ask(["restore", ...args, "--json", "--url", `http://127.0.0.1:${http.port}`]);
const apply = <R extends Result>(one: Operation<R>): Promise<R> =>
  new Promise((resolve) => service.execute(one, (_, result) => resolve(result)));
const get = async (name: string): Promise<string | undefined> =>
  foundOf(succeeded(await apply(ofKey(Code.find, Buffer.from(name)))))?.value.toString();

async function writeBackup(name: string, atMs: number, writes: readonly Operation[]): Promise<string> {
  const store = new PartitionStore({ seed: { low: 1, high: 2 } });
  const keyspace = new Keyspace(store);
  keyspace.begin(atMs, 1, false);
  for (const write of writes) execute(keyspace, write);
  const file = await new NodeDisk(attic).open(name, "write");
  const writer = new BackupWriter(file);
  await writer.begin({ platform: "test", partitions: 1, release: "0.3.0", atMs });
  const about = { lsn: 1, entries: store.count(0), clockOffsetMs: 0 };
  await writer.add(0, atMs, Buffer.from(JSON.stringify(about)), imagesOf(store));
  await writer.end();
  await file.close();
  return join(attic, name);
}

/** Calls `fault` once, with the staging key, before the `nth` operation with that code. */
function before(nth: number, code: Code, fault: (staging: Buffer) => void): void {
  const original = service.execute.bind(service);
  let seen = 0;
  service.execute = (request, done) => {
    const match = partsOf(request).find((part) => part.code === code);
    if (match !== undefined && ++seen === nth) fault(match.keys[0]!.buffer);
    original(request, done);
  };
}

test.each([
  { flags: [], live: "live", code: 1 },
  { flags: ["--keep-existing"], live: "live", code: 0 },
  { flags: ["--replace"], live: "new", code: 0 },
])("the newest file of a 0.3.0 attic wins with flags $flags", async ({ flags, live, code }) => {
  // Neither names nor modification times are in the order of the recorded times.
  await writeBackup("damaged.bak", 1_000, [set("only", "old"), set("expired", "old"), set("key", "old")]);
  await writeBackup("partition-0-a.bak", 3_000, [
    set("key", "new"),
    set("live", "new"),
    set("expired", "new", 4_000),
  ]);
  await writeBackup("partition-0-b.bak", 2_000, [...largeSet, set("live", "old")]);
  await writeFile(join(attic, "7.ckpt"), "damaged");
  await apply(set("live", "live"));
  expect(await restore(data, ...flags)).toMatchObject({
    code,
    stderr: expect.stringContaining("7.ckpt: not restorable"),
  });
  expect(await Promise.all(["key", "only", "expired", "live"].map(get))).toEqual([
    "new",
    "old",
    undefined,
    live,
  ]);
});

test("inspect lists an attic, and fails if a backup in it is damaged", async () => {
  expect(await ask(["inspect", data])).toMatchObject({ code: 0, stdout: `${attic} is empty.\n` });
  const file = await writeBackup("damaged.bak", 1e9, [set("a", "1"), set("b", "2")]);
  await writeFile(join(attic, "7.ckpt"), "damaged");
  const { code, stdout } = await ask(["inspect", attic]);
  expect(code).toBe(0);
  expect(stdout).toMatch(/^7\.ckpt .* not restorable: damaged checkpoint\ndamaged\.bak +2 +\d+ \w+ +1970-/m);
  const { size } = await stat(file);
  expect(JSON.parse((await ask(["inspect", data, "--json"])).stdout).files[1]).toMatchObject({
    entries: 2,
    size_bytes: size,
    at_ms: 1e9,
  });
  await truncate(file, size - 8);
  expect(await ask(["inspect", data])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("truncated"),
  });
});

test("a folder without an attic or backups is an error", async () => {
  await rm(attic, { recursive: true });
  expect(await restore(data)).toMatchObject({ code: 1, stderr: expect.stringContaining("no attic") });
});

test("a file that is truncated within a collection restores none of it, nor an older value", async () => {
  await writeBackup("old.bak", 1, [set("key", "old")]);
  await truncate(await writeBackup("new.bak", 2, largeSet), 1_500_000);
  expect(await restore(attic)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("new.bak is truncated"),
  });
  expect(service.stats().entries).toBe(0);
});

test("an interrupted restore leaves the old value and a staging key that expires", async () => {
  await apply(set("key", "live"));
  let staging = "";
  before(3, Code.setAdd, (name) => {
    staging = name.toString();
    service.failure = new RingcacheError("INTERNAL", "Interrupted.");
  });
  expect((await restore(await writeBackup("a.bak", 1, largeSet), "--replace")).code).toBe(1);
  service.failure = undefined;
  expect(await get("key")).toBe("live");
  expect(service.expiresAtMs(staging)).toBeGreaterThan(0);
});

test.each([
  ["between batches", 3, Code.setAdd],
  ["before the rename", 1, Code.rename],
] as const)("a collection is sent again if its staging key is lost %s", async (_, nth, code) => {
  before(nth, code, (staging) => void apply(ofKey(Code.delete, staging)));
  expect((await restore(await writeBackup("a.bak", 1, largeSet))).code).toBe(0);
  expect(await apply(operation(Code.countMembers, [key], { flags: Type.set }))).toBe(20);
  expect(await apply(operation(Code.size, []))).toBe(1);
});

test("a key that a client creates during staging is kept", async () => {
  before(1, Code.rename, () => void apply(set("key", "live")));
  const { stdout } = await restore(await writeBackup("a.bak", 1, largeSet));
  expect(JSON.parse(stdout)).toEqual({ stored: 0, kept: 1, expired: 0 });
  expect([await get("key"), service.expiresAtMs("key"), service.stats().entries]).toEqual(["live", 0, 1]);
});

test("an idle timeout is not restored as a TTL", async () => {
  await restore(await writeBackup("a.bak", Date.now(), [putOf(key, key, { idleMs: 3_600_000 })]));
  expect(foundOf(succeeded(await apply(ofKey(Code.find, key))))).toMatchObject({
    idleMs: 3_600_000,
    lifeMs: 0,
  });
});

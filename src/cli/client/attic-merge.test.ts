/**
 * Tests which state of a key wins a merge. `tests/docs/recovery-runbooks.test.ts` restores the attics
 * of real nodes.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Random } from "../../../tests/simulation/random.ts";
import { ask } from "../../../tests/support/command.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { BackupWriter } from "../../disk/backup-file.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../../engine/keyspace/operation.ts";
import { PackedCursor } from "../../engine/keyspace/packed.ts";
import { unrestorableTagBytes } from "../../engine/keyspace/reserved-tags.ts";
import { execute, partsOf } from "../../engine/operations/execute.ts";
import { putOf } from "../../engine/operations/types/entries.ts";
import type { Result } from "../../engine/results/result.ts";
import { type HttpApi, startHttp } from "../../http/server.ts";
import { imagesOf } from "../../node/backup/exported-partition.ts";
import type { WireAncestor } from "../../node/partition/ancestry-wire.ts";
import { backedPrefixOf } from "../../storage/databases.ts";
import { Type } from "../../storage/extension.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { Span } from "../../storage/span.ts";
import { silentLog } from "../../telemetry/log.ts";

let service: StoreService;
let http: HttpApi;
let folder: string;

beforeEach(async () => {
  service = new StoreService(systemRuntime);
  const options = { service, log: silentLog, runtime: systemRuntime, limits: { closeGraceMs: 0 } };
  http = await startHttp({ host: "127.0.0.1", port: 0, ...options });
  folder = await mkdtemp(join(tmpdir(), "ringcache-merge-"));
});
afterEach(async () => {
  await http.close();
  await rm(folder, { recursive: true });
});

const set = (key: string, value: string, expiry = 0) => setOf(Buffer.from(key), Buffer.from(value), expiry);
const del = (key: string) => ofKey(Code.delete, Buffer.from(key));
const add = (key: string, members: readonly string[]) =>
  operation(Code.setAdd, [Buffer.from(key)], { names: members.map((member) => Buffer.from(member)) });
const numbered = (count: number, bytes: number) =>
  Array.from({ length: count }, (_, i) => String(i).padStart(bytes, "m"));
const restore = (...args: string[]) => ask(["restore", ...args, "--url", `http://127.0.0.1:${http.port}`]);
const live = (one: Operation) => new Promise<Result>((resolve) => service.execute(one, (_, r) => resolve(r)));

/** A string, or the sorted members of a set. */
async function read(run: (one: Operation) => Result | Promise<Result>, key: string) {
  const value = await run(ofKey(Code.get, Buffer.from(key)));
  if (value === null || value instanceof Span) return value?.buffer.toString();
  const members = await run(operation(Code.members, [Buffer.from(key)], { flags: Type.set }));
  const names = [];
  for (const one = new PackedCursor(Type.set, members as Span); one.next();)
    names.push(Buffer.from(one.bytes.subarray(one.nameFrom, one.nameTo)).toString());
  return names.sort();
}

async function liveValues(...keys: string[]) {
  const values = [];
  for (const key of keys) values.push(await read(live, key));
  return values;
}

/** Models the write history of one partition. */
class History {
  readonly #keyspace = new Keyspace(new PartitionStore({ seed: { low: 1, high: 2 } }));
  replicationId: string;
  ancestors: WireAncestor[] = [];
  epoch = 1;
  lsn = 0;

  constructor(replicationId = "first") {
    this.replicationId = replicationId;
  }

  get position(): WireAncestor {
    return { lineage: this.replicationId, epoch: this.epoch, lsn: this.lsn, settled: this.lsn };
  }

  write(...writes: Operation[]): this {
    for (const write of writes) {
      this.#keyspace.begin(1, ++this.lsn, false);
      execute(this.#keyspace, write);
    }
    return this;
  }

  /** Starts a new replication ID, as a restart from disk does. */
  resume(replicationId: string): this {
    this.ancestors = [this.position, ...this.ancestors];
    this.replicationId = replicationId;
    this.epoch++;
    return this;
  }

  async values(keys: readonly string[]) {
    this.#keyspace.begin(Date.now(), this.lsn, false);
    const values = [];
    for (const key of keys) values.push(await read((one) => execute(this.#keyspace, one), key));
    return values;
  }

  /** Returns the path of an attic file with the present state. */
  async save(node: string, { atMs = 1, isPartial = false } = {}): Promise<string> {
    const name = `${node}-${this.replicationId}-${this.lsn}.bak`;
    const file = await new NodeDisk(folder).open(name, "write");
    const writer = new BackupWriter(file);
    await writer.begin({ platform: "test", partitions: 1, release: "0.4.0", atMs });
    const attic = { origin: { ...this.position, ancestors: this.ancestors }, node, partitions: 1, isPartial };
    const about = { lsn: this.lsn, entries: 0, clockOffsetMs: 0, attic };
    await writer.add(0, atMs, Buffer.from(JSON.stringify(about)), imagesOf(this.#keyspace.store));
    await writer.end();
    await file.close();
    return join(folder, name);
  }
}

test("entries of backed caches are neither restored nor removed, and the unsaved ones are counted", async () => {
  const stored = (key: string) => Buffer.concat([backedPrefixOf("carts"), Buffer.from(key)]);
  const write = (key: string, value: string) =>
    putOf(stored(key), Buffer.from(value), { turn: 0, isUnsaved: true });
  await live(write("both", "live"));
  await live(write("live", "live"));
  const history = new History().write(write("both", "attic"), write("attic", "attic"), set("plain", "attic"));
  const { stdout } = await restore(await history.save("a"), "--replace");
  expect(stdout).toContain("1 entry was restored, 2 unsaved entries of backed caches were skipped");
  const values = [];
  for (const key of ["both", "live", "attic"])
    values.push(((await live(ofKey(Code.get, stored(key)))) as Span)?.text);
  expect(values).toEqual(["live", "live", undefined]);
});

function randomWrites(random: Random, key: string): Operation[] {
  const text = String(random.integer(0, 1_000));
  return random.pick([
    () => [set(key, text)],
    () => [set(key, text, 2)],
    () => [del(key)],
    () => [del(key), add(key, [text, "other"])],
    () => [del(key), add(key, [...numbered(300, 50), text])],
  ])();
}

/** Saves four states of a partition, each from two nodes. Returns the files in a random order. */
async function randomAttics(random: Random, history: History, keys: readonly string[]): Promise<string[]> {
  const files: string[] = [];
  for (const node of ["a", "b", "c", "d"]) {
    for (const key of keys) if (random.chance(0.5)) history.write(...randomWrites(random, key));
    files.push(await history.save(node, { atMs: random.integer(0, 1_000) }), await history.save(`${node}2`));
    if (random.chance(0.5)) history.resume(node);
    else history.epoch++;
  }
  const ranked = files.map((file) => [random.integer(0, 1e6), file] as const);
  return ranked.sort(([a], [b]) => a - b).map(([, file]) => file);
}

/** Returns the exit codes. The seed chooses between concurrent commands, one for the folder, and one after another. */
async function restoreAll(seed: number, files: readonly string[], ...flags: string[]) {
  const results = [];
  if (seed % 3 === 0) results.push(...(await Promise.all(files.map((file) => restore(file, ...flags)))));
  else if (seed === 1) results.push(await restore(folder, ...flags));
  else for (const file of files) results.push(await restore(file, ...flags));
  return [...new Set(results.map(({ code }) => code))];
}

test("an unrestorable entry in a newer attic file removes the key's older value", async () => {
  const history = new History().write(set("key", "older"));
  await restore(await history.save("a"));
  history.write(putOf(Buffer.from("key"), Buffer.from("newer"), { tags: [unrestorableTagBytes] }));
  expect(await restore(await history.save("b"))).toMatchObject({ code: 0 });
  expect(await liveValues("key")).toEqual([undefined]);
});

const seeds = [1, 2, 3, 4, 5, 6, 7, 8, 9];

test.each(seeds)("the newest attic replica wins in any restore order (seed %i)", async (seed) => {
  const keys = numbered(12, 3);
  const history = new History();
  const files = await randomAttics(new Random(seed), history, keys);
  expect(await restoreAll(seed, files)).toEqual([0]);
  expect(await liveValues(...keys)).toEqual(await history.values(keys));
  expect(service.stats().entries_with_ttl).toBe(0);
});

test.each(seeds)(
  "a conflict on one key doesn't change which replica wins the other keys (seed %i)",
  async (seed) => {
    const keys = numbered(12, 3);
    const history = new History().write(set("disputed", "attic"));
    const files = await randomAttics(new Random(seed), history, keys);
    const expected = await history.values(keys);
    await live(set("disputed", "live"));
    for (let round = 0; round < 2; round++) {
      expect(await restoreAll(seed, files)).toEqual([1]);
      expect(await liveValues("disputed", ...keys)).toEqual(["live", ...expected]);
    }
    const [flag, decided] = seed % 2 === 0 ? ["--replace", "attic"] : ["--keep-existing", "live"];
    expect(await restoreAll(seed, files, flag)).toEqual([0]);
    expect(await liveValues("disputed", ...keys)).toEqual([decided, ...expected]);
  },
);

test("two attic replicas that had a conflict still restore keys that went missing", async () => {
  const history = new History().write(set("disputed", "attic"), set("key", "attic"));
  const files = [await history.save("a"), await history.save("b")];
  await live(set("disputed", "live"));
  for (const file of files) expect(await restore(file)).toMatchObject({ code: 1 });
  for (const key of ["disputed", "key"]) await live(del(key));
  for (const file of files) expect(await restore(file)).toMatchObject({ code: 0 });
  expect(await liveValues("disputed", "key")).toEqual(["attic", "attic"]);
});

test("a staged collection replaces its older version, but not the other way round", async () => {
  const history = new History().write(...numbered(12, 100_000).map((member) => add("key", [member])));
  const older = await history.save("a");
  const newer = await history.write(add("key", ["new"])).save("b");
  for (const file of [older, newer, older]) expect(await restore(file)).toMatchObject({ code: 0 });
  expect(await liveValues("key")).toEqual(await history.values(["key"]));
});

test("a cluster that resumed from an older replica takes the attic's later changes, and keeps its own", async () => {
  const keys = ["same", "changed", "deleted", "changed live", "deleted live", "both"];
  const history = new History();
  for (const key of keys) {
    history.write(set(key, "old"));
    await live(set(key, "old"));
  }
  service.ancestors = [history.position];
  history.epoch++;
  history.write(set("changed", "attic"), del("deleted"), set("both", "attic"), set("added", "attic"));
  for (const write of [set("changed live", "live"), del("deleted live"), set("both", "live")])
    await live(write);
  const file = await history.save("b");
  expect(await restore(file)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/1 key differs.*: both\n/),
  });
  expect(await liveValues(...keys, "added")).toEqual([
    "old",
    "attic",
    undefined,
    "live",
    undefined,
    "live",
    "attic",
  ]);
});

test("a live key that differs fails every restore until the operator decides", async () => {
  const history = new History().write(set("key", "old"), add("same", numbered(300, 50)));
  const older = await history.save("a");
  history.write(set("key", "new"));
  const [newer, replica] = [await history.save("b"), await history.save("c")];
  await live(set("key", "live"));
  await live(add("same", numbered(300, 50).reverse()));
  for (const file of [newer, replica, older])
    expect(await restore(file, "--json")).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/"conflicts": ?1\b/),
    });
  expect(await restore(newer, "--keep-existing")).toMatchObject({ code: 0 });
  for (const file of [newer, replica, older]) expect(await restore(file)).toMatchObject({ code: 0 });
  expect(await liveValues("key")).toEqual(["live"]);
  for (const file of [replica, older]) expect(await restore(file, "--replace")).toMatchObject({ code: 0 });
  expect(await liveValues("key")).toEqual(["new"]);
  expect(await restore(newer, "--replace", "--keep-existing")).toMatchObject({ code: 2 });
});

test("a restored key that a client has since changed is not mistaken for the older replica's value", async () => {
  const history = new History().write(set("key", "old"), set("gone", "old"));
  await restore(await history.save("a"));
  for (const key of ["key", "gone"]) await live(set(key, "live"));
  const newer = await history.write(set("key", "new"), del("gone")).save("b");
  expect(await restore(newer)).toMatchObject({ code: 1 });
  expect(await liveValues("key", "gone")).toEqual(["live", "live"]);
});

test("a key that a client writes during the restore is kept and reported", async () => {
  const file = await new History().write(set("raced", "attic"), set("other", "attic")).save("a");
  const original = service.execute.bind(service);
  service.execute = (request, done) => {
    if (partsOf(request).some(({ code }) => code === Code.guard)) {
      service.execute = original;
      original(set("raced", "live"), () => {});
    }
    original(request, done);
  };
  expect(await restore(file)).toMatchObject({ code: 1, stderr: expect.stringContaining(": raced") });
  expect(await liveValues("raced", "other")).toEqual(["live", "attic"]);
});

test("repeating a restore brings back missing keys, but restoring another node's replica doesn't", async () => {
  const history = new History().write(set("key", "attic"));
  const [file, replica] = [await history.save("a"), await history.save("b")];
  await restore(file);
  await live(del("key"));
  await restore(replica);
  expect(await liveValues("key")).toEqual([undefined]);
  await restore(file);
  expect(await liveValues("key")).toEqual(["attic"]);
});

test("a replica from a damaged disk neither deletes nor hides the keys that it lacks", async () => {
  const history = new History().write(set("lacking", "old"), set("key", "old"));
  const older = await history.save("a");
  const damaged = await history.write(del("lacking"), set("key", "new")).save("b", { isPartial: true });
  for (const file of [older, damaged]) expect(await restore(file)).toMatchObject({ code: 0 });
  expect(await liveValues("lacking", "key")).toEqual(["old", "new"]);
});

test("replicas from separate incidents conflict, because the later one may hold an older backup's values", async () => {
  await new History("second").write(set("key", "later")).save("a", { atMs: 2 });
  await new History().write(set("key", "earlier"), set("other", "earlier")).save("a");
  expect(await restore(folder)).toMatchObject({ code: 1, stderr: expect.stringContaining(": key\n") });
  expect(await liveValues("key", "other")).toEqual(["later", "earlier"]);
});

test("repeating the restores after a flush or an eviction brings the newest state back", async () => {
  const history = new History().write(set("same", "old"), set("changed", "old"), set("gone", "old"));
  const files = [await history.save("a"), await history.write(set("changed", "new"), del("gone")).save("b")];
  for (const file of files) await restore(file);
  for (const key of ["same", "changed"]) await live(del(key));
  for (const file of files) expect(await restore(file)).toMatchObject({ code: 0 });
  expect(await liveValues("same", "changed", "gone")).toEqual(["old", "new", undefined]);
});

import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { bytes, Recorder, text, written } from "../../../tests/support/recorder.ts";
import { systemRuntime as runtime, sleep } from "../../base/runtime.ts";
import { silentLog as log } from "../../telemetry/log.ts";
import type { Bucket } from "../coordination.ts";
import { FolderCoordination, type FolderOptions } from "./folder.ts";
import { ownOrigin } from "./origin.ts";
import { snapshotEvery } from "./revision-log.ts";

let parent: string;
let path: string;
let opened: FolderCoordination[];

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
  path = join(parent, "app", ".ringcache");
  opened = [];
});
afterEach(async () => {
  await Promise.all(opened.map((coordination) => coordination.close()));
  rmSync(parent, { recursive: true });
});

function connect(options: Partial<FolderOptions> = {}): FolderCoordination {
  const coordination = new FolderCoordination({ path, runtime, log, ...options });
  opened.push(coordination);
  return coordination;
}

function refusal(cause: string): unknown {
  return expect.objectContaining({ code: "COORDINATION_REFUSED", message: expect.stringContaining(cause) });
}

async function writeTimes(bucket: Bucket, count: number): Promise<number> {
  let revision = written(await bucket.create("a", bytes("0")));
  for (let i = 1; i < count; i++) revision = written(await bucket.update("a", bytes(`${i}`), revision));
  return revision;
}

const fileOf = (bucket: Bucket, revision: number) =>
  join(path, bucket.name, bucket.generation, `${revision}`);

describe("the coordination folder", () => {
  test("is created private, hidden from git, and keeps values and removals across snapshots and restarts", async () => {
    const bucket = await connect().openBucket("b");
    const kept = written(await bucket.create("kept", bytes("secret")));
    const removed = written(await bucket.remove("gone", written(await bucket.create("gone", bytes("")))));
    await writeTimes(bucket, 3 * snapshotEvery);
    const names = readdirSync(path, { recursive: true, encoding: "utf8" });
    for (const name of [".", ...names])
      expect([name, statSync(join(path, name)).mode & 0o077]).toEqual([name, 0]);
    expect(readFileSync(join(path, ".gitignore"), "utf8")).toBe("*\n");
    const again = await connect().openBucket("b");
    expect(again.generation).toBe(bucket.generation);
    expect((await new Recorder(again).isCurrent()).changes.slice(0, 2)).toEqual([
      { key: "kept", value: new Uint8Array(bytes("secret")), revision: kept },
      { key: "gone", value: undefined, revision: removed },
    ]);
  });

  test("leaves other files alone, and removes those of killed writers", async () => {
    mkdirSync(join(path, "taken"), { recursive: true, mode: 0o700 });
    writeFileSync(join(path, "taken", "notes.txt"), "mine");
    const coordination = connect();
    const abandoned = join(path, "ringcache.tmp", "0123456789abcdef");
    writeFileSync(abandoned, "");
    utimesSync(abandoned, 0, 0);
    await writeTimes(await coordination.openBucket("b"), snapshotEvery);
    await expect(coordination.openBucket("taken")).rejects.toEqual(
      refusal("notes.txt was not written by ringcache"),
    );
    expect(readdirSync(path).sort()).toEqual(["b", "ringcache.tmp", "taken"]);
    expect(readdirSync(join(path, "ringcache.tmp"))).toEqual([]);
    expect(readFileSync(join(path, "taken", "notes.txt"), "utf8")).toBe("mine");
  });

  test("is refused if other users can write to it, or if it is a file", () => {
    mkdirSync(path, { recursive: true });
    chmodSync(path, 0o777);
    expect(connect).toThrow(refusal("other users can write to it; restrict it with `chmod 700`"));
    expect(readdirSync(path)).toEqual([]);
    writeFileSync(join(parent, "file"), "");
    for (const wrong of [join(parent, "file"), join(parent, "file", "below")]) {
      expect(() => connect({ path: wrong })).toThrow(refusal(`${wrong}: a part of the path is a file`));
    }
  });

  test("may have a path that is too long for a socket", async () => {
    const [one, two] = [1, 2].map(() => connect({ path: join(path, "x".repeat(200)) }));
    const name = `long-${process.pid}`;
    one!.answerAs(name);
    expect(await two!.seek(name, 30_000)).toBe("present");
  });

  test("is refused and left unchanged if it has a newer format", async () => {
    const bucket = await connect().openBucket("b");
    const body = JSON.stringify({ format: 2 });
    const content = `${createHash("sha256").update(body).digest("hex").slice(0, 32)}\n${body}`;
    writeFileSync(fileOf(bucket, 1), content);
    await expect(connect().openBucket("b")).rejects.toEqual(refusal("has format 2"));
    expect(readFileSync(fileOf(bucket, 1), "utf8")).toBe(content);
  });
});

describe("a folder bucket starts a new generation", () => {
  const last = snapshotEvery + 5;

  test.each<[string, (bucket: Bucket) => void]>([
    ["the last file is empty", (bucket) => truncateSync(fileOf(bucket, last), 0)],
    ["a file is truncated", (bucket) => truncateSync(fileOf(bucket, last - 1), 60)],
    ["the snapshot is zeroed", (bucket) => writeFileSync(fileOf(bucket, snapshotEvery), Buffer.alloc(300))],
    ["a file is missing", (bucket) => rmSync(fileOf(bucket, last - 2))],
    ["the snapshots are missing", (bucket) => [0, snapshotEvery].map((n) => rmSync(fileOf(bucket, n)))],
    ["the folder is deleted", () => rmSync(path, { recursive: true })],
    [
      "only a file manager's file is left",
      (bucket) => {
        rmSync(join(path, "b", bucket.generation), { recursive: true });
        writeFileSync(join(path, "b", ".DS_Store"), "");
      },
    ],
  ])("for all processes if %s", async (_title, damage) => {
    const bucket = await connect().openBucket("b", { leaseMs: 3_000 });
    const revision = await writeTimes(bucket, last);
    const seen = await new Recorder(bucket).isCurrent();
    const before = bucket.generation;
    damage(bucket);
    const fresh = await connect().openBucket("b");
    expect(fresh.generation).not.toBe(before);
    await expect(bucket.update("a", bytes("stale"), revision)).rejects.toMatchObject({
      code: "COORDINATION_TIMEOUT",
    });
    await seen.sees("lost");
    expect(bucket.generation).toBe(fresh.generation);
    expect(await fresh.get("a")).toBeUndefined();
  });

  test("if an older copy of the folder is restored while a process is running", async () => {
    const bucket = await connect().openBucket("b");
    const revision = await writeTimes(bucket, 2);
    cpSync(path, join(parent, "copy"), { recursive: true });
    written(await bucket.update("a", bytes("newer"), revision));
    const seen = await new Recorder(bucket).isCurrent();
    rmSync(join(path, "b"), { recursive: true });
    cpSync(join(parent, "copy", "b"), join(path, "b"), { recursive: true });
    await seen.sees("lost");
    expect(await bucket.get("a")).toBeUndefined();
  });
});

describe.each([
  ["on another machine (elsewhere)", { ...ownOrigin(), machine: "other", host: "elsewhere" }],
  ["in another network namespace", { ...ownOrigin(), network: "net:[1]" }],
])("nodes %s", (cause, origin) => {
  test("cannot open the folder while the current users keep sending heartbeats", async () => {
    const theirs = await connect({ origin }).openBucket("b", { leaseMs: 60_000 });
    const revision = await writeTimes(theirs, 1);
    // The existing nodes' lease applies, even if the opener has a shorter lease or none.
    const openings = [{ leaseMs: 1 }, {}].map((options) =>
      connect()
        .openBucket("b", options)
        .catch((error) => error),
    );
    await sleep(runtime, 250);
    written(await theirs.update("a", bytes("1"), revision));
    expect(await Promise.all(openings)).toEqual([refusal(cause), refusal(cause)]);
  });

  test("that start at the same time are refused at their first write", async () => {
    const ours = await connect().openBucket("b", { leaseMs: 60_000 });
    await writeTimes(await connect({ origin }).openBucket("b", { leaseMs: 60_000 }), 1);
    await expect(ours.create("b", bytes(""))).rejects.toEqual(refusal(cause));
  });

  test("lose the folder after a lease without heartbeats, until the others have left", async () => {
    const theirs = await connect({ origin }).openBucket("b", { leaseMs: 200 });
    const revision = await writeTimes(theirs, 1);
    const ours = await connect().openBucket("b", { leaseMs: 60_000 });
    expect(text((await ours.get("a"))?.value)).toBe("0");
    const visit = written(await ours.create("b", bytes("")));
    await expect(theirs.update("a", bytes("1"), revision)).rejects.toEqual(refusal("is in use by nodes"));
    written(await ours.remove("b", visit));
    written(await theirs.update("a", bytes("1"), revision));
  });
});

/** Which failures of a background join reject `whenJoined()`, and when. */
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { FolderCoordination } from "../../../src/coordination/folder/folder.ts";
import { NodeDisk } from "../../../src/disk/node-disk.ts";
import { StateFiles } from "../../../src/disk/state-files.ts";
import { type Cache, createCache, sharedCache } from "../../../src/index.ts";
import { joinRing } from "../../../src/ring/index.ts";
import { requestRecovery } from "../../../src/ring/recovery/request-recovery.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { freePort } from "../../support/free-port.ts";
import { startNatsStore, startPostgresStore } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

let coordination: string;
let dir: string;
let warnings: unknown[];

beforeEach(() => {
  const root = mkdtempSync(join(tmpdir(), "ringcache-join-"));
  [coordination, dir, warnings] = [join(root, "store"), join(root, "data"), []];
  const emitted = vi.spyOn(process, "emitWarning").mockImplementation((_, how) => void warnings.push(how));
  onTestFinished(() => {
    emitted.mockRestore();
    rmSync(root, { recursive: true });
  });
});

function closedLater<T extends { close(): Promise<void> }>(node: T): T {
  onTestFinished(() => node.close());
  return node;
}

const startMember = async (options = {}) => closedLater(await createCache({ coordination, ...options }));
const runOnce = async () => (await startMember({ data: { dir } })).close();
const warned = (code: string) =>
  expect.poll(() => warnings).toContainEqual({ type: "RingcacheWarning", code });
const joinsLater = (cache: Cache) => expect.poll(() => cache.whenJoined()).toBeUndefined();

/** Options that an old and a new process can't have at the same time. */
const conflicts = Object.entries({
  NODE_ID_IN_USE: async () => ({ node: "web" }),
  DATA_DIR_LOCKED: async () => ({ node: "web", data: { dir } }),
  PORT_UNUSABLE: async () => ({ peerPort: await freePort() }),
});

/** Each spoils a used data folder or its store, and may return options. */
const damages = Object.entries<() => unknown>({
  OPTION_INVALID: () => ({ secretFile: join(dir, "missing") }),
  COORDINATION_REFUSED: () => ({ coordination: join(dir, "identity.state") }),
  PARTITIONS_MISMATCH: () => ({ partitions: 8, data: undefined }),
  DATA_DIR_FOREIGN: () => ({ platform: "other" }),
  DATA_CORRUPT: () => writeFileSync(join(dir, "identity.state"), "{"),
  DATA_DIR_TOO_NEW: () => new StateFiles(new NodeDisk(dir)).write("identity", { format: 99 }),
  ATTIC_FULL() {
    mkdirSync(join(dir, "attic"), { recursive: true });
    writeFileSync(join(dir, "attic/0.ckpt"), Buffer.alloc(32 * 1024 ** 2));
    return { data: { dir, atticMax: "32mb" } };
  },
  async DATA_DIR_OUT_OF_SYNC() {
    const backup = `${coordination}.backup`;
    cpSync(coordination, backup, { recursive: true });
    await runOnce();
    return { coordination: backup, startTimeoutMs: 2_000 };
  },
});

describe.each([
  ["createCache", (options: object) => createCache({ coordination, join: "background", ...options })],
  ["sharedCache", async (options: object) => sharedCache({ coordination, ...options })],
])("whenJoined of %s", (_, create) => {
  const open = async (options = {}) => closedLater(await create(options));

  test.each(damages)("rejects with %s, as other calls do", async (code, damage) => {
    await runOnce();
    const cache = await open({ data: { dir }, ...((await damage()) ?? {}) });
    await expect(cache.whenJoined()).rejects.toMatchObject({ code });
    await expect(cache.get("key")).rejects.toMatchObject({ code });
  });

  test.each(conflicts)("waits through a brief %s", async (code, optionsOf) => {
    const options = await optionsOf();
    const old = await startMember(options);
    const cache = await open(options);
    await Promise.all([cache.whenJoined(), warned(code).then(() => old.close())]);
  });

  test.each(conflicts)(
    "rejects with a lasting %s, and the node joins when that ends",
    async (code, optionsOf) => {
      const options = await optionsOf();
      const old = await startMember(options);
      const cache = await open({ ...options, startTimeoutMs: 1_400 });
      await expect(cache.whenJoined()).rejects.toMatchObject({ code });
      await old.close();
      await joinsLater(cache);
    },
  );

  test("rejects with JOIN_REFUSED, while other calls keep waiting for the join", async () => {
    const ring = closedLater(await joinRing({ coordination }));
    const cache = await open({ requestDeadlineMs: 1_000 });
    const change = cache.watch().next();
    await expect(cache.whenJoined()).rejects.toMatchObject({ code: "JOIN_REFUSED" });
    await expect(cache.get("key")).rejects.toMatchObject({ code: "NOT_READY" });
    await ring.close();
    expect(await change).toMatchObject({ value: { type: "gap" } });
    await cache.whenJoined();
  });

  test("rejects if the data folder can't be created", async () => {
    writeFileSync(dir, "");
    const cache = await open({ data: { dir: join(dir, "cache") }, startTimeoutMs: 3_600_000 });
    await expect(cache.whenJoined()).rejects.toMatchObject({ code: "NOT_READY", cause: { code: "ENOTDIR" } });
  });

  test("rejects if attempts time out because of a mistaken recovery request", async () => {
    const store = closedLater(
      new FolderCoordination({ path: coordination, runtime: systemRuntime, log: silentLog }),
    );
    await requestRecovery(store, "cache-platform", "0".repeat(16));
    await expect((await open({ startTimeoutMs: 1_000 })).whenJoined()).rejects.toMatchObject({
      code: "DEADLINE_EXCEEDED",
      message: expect.stringContaining("ringcache recover --cancel"),
    });
  });

  test.each([
    ["has no JetStream", () => startNatsStore({ jetstream: false }), ""],
    [
      "is a standby or read-only",
      () => startPostgresStore(),
      "?options=-c%20default_transaction_read_only%3Don",
    ],
  ])("rejects if the store %s", async (problem, start, query) => {
    const store = await start();
    onTestFinished(() => store.stop());
    const cache = await open({ coordination: store.url + query, startTimeoutMs: 1_000 });
    await expect(cache.whenJoined()).rejects.toThrow(problem);
  });

  test("waits longer than startTimeoutMs for the store, and a client for a member", async () => {
    const store = await startNatsStore();
    onTestFinished(() => store.stop());
    coordination = store.url;
    await store.terminate();
    const cache = await open({ role: "client", startTimeoutMs: 500, requestDeadlineMs: 3_000 });
    const joined = cache.whenJoined();
    for (const repair of [() => store.restart(), startMember]) {
      await expect(cache.get("key")).rejects.toMatchObject({ code: "NOT_READY" });
      await repair();
    }
    await joined;
  });
});

test("whenJoined rejects if the node's threads keep dying before they have joined", async () => {
  const app = new SharedProcess({ coordination, role: "client", startTimeoutMs: 200 });
  onTestFinished(() => app.kill().then(() => {}));
  const joined = app.run(`
    process.on("warning", ({ code }) => code === "DEADLINE_EXCEEDED" && seen.threads.at(-1).terminate());
    await cache.whenJoined();`);
  await expect(joined).rejects.toThrow("the node's thread has died");
});

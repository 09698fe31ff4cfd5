import { expect, test } from "vitest";
import { calmDisk, SimDisk } from "../../tests/simulation/fakes/sim-disk.ts";
import { Random } from "../../tests/simulation/random.ts";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { DiskNode } from "../../tests/support/node/disk-node.ts";
import { type DataFolderOptions, readMapFile } from "./data-folder.ts";
import { Reserve } from "./reserve.ts";
import { StateFiles } from "./state-files.ts";

/** A simulated machine that runs one process after another on the same disk. */
class Machine {
  readonly disk = new SimDisk(new Random(1));
  readonly runtime = new ManualRuntime();
  #node: DiskNode | undefined;

  async start(options: Partial<DataFolderOptions> = {}): Promise<DiskNode> {
    this.#node?.process.kill();
    this.#node = new DiskNode(this.disk, this.runtime, options);
    return this.#node.start();
  }

  /** Flips a bit, by default in the middle of the file. */
  damage(path: string, at = this.disk.content(path).length >> 1): void {
    const bytes = this.disk.content(path);
    bytes[at]! ^= 1;
    this.disk.put(path, bytes);
  }
}

test("a restart recovers all writes from the checkpoints and the journal", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1, 2]) node.open(partition);
  await node.settle(node.set(0, "a", "1"));
  await node.settle(node.folder.checkpoints.request(0));
  await node.settle(node.set(0, "b", "2"));
  await node.settle(node.set(1, "c", "3"));
  node.folder.checkpoints.drop(2);
  await node.settle(node.folder.close());
  node = await machine.start();
  expect([...node.folder.partitions]).toEqual([
    [0, true],
    [1, true],
  ]);
  expect([0, 1, 2].map((partition) => node.text(partition))).toEqual(["a=1,b=2", "c=3", undefined]);
});

test("checkpoints keep the journal short without losing data", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1]) node.open(partition);
  for (let i = 0; i < 400; i++) await node.settle(node.set(i % 2, `key${i % 20}`, `${i}`.repeat(10)));
  await machine.runtime.advance(3_000);
  let journalBytes = 0;
  for (const [path, { sizeBytes }] of machine.disk.names) {
    if (path.startsWith("journal/")) journalBytes += sizeBytes;
  }
  expect(journalBytes).toBeLessThan(2 * 8_192);
  const before = [0, 1].map((partition) => node.text(partition));
  machine.disk.cutPower(0);
  node = await machine.start();
  expect([0, 1].map((partition) => node.text(partition))).toEqual(before);
});

test("a damaged checkpoint is moved to the attic and logged, and other partitions still load", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1]) {
    node.partitions.set(partition, new Map([["a", "1"]]));
    await node.settle(node.folder.checkpoints.request(partition));
  }
  machine.damage("parts/1.ckpt");
  node = await machine.start();
  expect([...node.folder.partitions]).toEqual([[0, true]]);
  expect([node.text(0), node.text(1)]).toEqual(["a=1", undefined]);
  expect(node.logged).toEqual(["checkpoint-damaged"]);
  expect([...machine.disk.names.keys()].filter((path) => path === "attic/1.ckpt")).toHaveLength(1);
});

test("journal corruption marks the affected partitions incomplete, and never yields wrong data", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1]) node.open(partition);
  for (let i = 0; i < 10; i++) await node.settle(node.set(0, `key${i}`, "x"));
  node.partitions.set(2, new Map([["a", "1"]]));
  await node.settle(node.folder.checkpoints.request(2));
  await node.settle(node.set(2, "b", "2"));
  machine.damage("journal/1.log");
  node = await machine.start();
  expect([...node.folder.partitions].sort()).toEqual([
    [0, false],
    [1, false],
    [2, true],
  ]);
  expect(node.text(0)).toMatch(/^key0=x(,key\d=x)+$/);
  expect(node.text(2)).toBe("a=1,b=2");
  expect(node.logged).toEqual(["journal-damaged"]);
});

test("an incomplete partition stays incomplete across restarts and other checkpoints until it is resynced", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1]) {
    node.open(partition);
    await node.settle(node.folder.checkpoints.request(partition));
  }
  const at = machine.disk.content("journal/1.log").length;
  await node.settle(node.set(0, "a", "1"));
  await node.settle(node.set(1, "a", "1"));
  machine.damage("journal/1.log", at);
  for (let i = 0; i < 3; i++) {
    node = await machine.start();
    expect(node.folder.partitions.get(0)).toBe(false);
    // Writes to the other partition advance the journal.
    node.open(1);
    for (let j = 0; j < 300; j++) await node.settle(node.set(1, `key${j % 9}`, "x".repeat(50)));
    await machine.runtime.advance(3_000);
  }
  node.partitions.set(0, new Map([["a", "1"]]));
  expect(await node.settle(node.folder.checkpoints.request(0))).toBe(true);
  node = await machine.start();
  expect(node.folder.partitions.get(0)).toBe(true);
  expect(node.text(0)).toBe("a=1");
});

test("a checkpoint goes to the attic if a journal file that it needs was deleted", async () => {
  const machine = new Machine();
  let node = await machine.start();
  for (const partition of [0, 1]) {
    node.partitions.set(partition, new Map([...Array(30).keys()].map((i) => [`key${i}`, "old"])));
  }
  const isThere = node.folder.checkpoints.request(0);
  for (let i = 0; i < 30; i++) {
    void node.set(0, `key${i}`, "new");
    await machine.runtime.advance(0.1);
  }
  await node.settle(isThere);
  while (!machine.disk.names.has("journal/2.log") || machine.disk.content("journal/2.log").length === 0) {
    await node.settle(node.set(1, "a", "1"));
  }
  await node.settle(node.folder.checkpoints.request(1));
  expect(machine.disk.names.delete("journal/1.log")).toBe(true);
  node = await machine.start();
  expect([...node.folder.partitions]).toEqual([[1, true]]);
  expect(machine.disk.names.has("attic/0.ckpt")).toBe(true);
});

test("writes discarded after a power loss never return, even if later frames are corrupted", async () => {
  const machine = new Machine();
  let node = await machine.start({ fsync: "everysec" });
  // The second partition prevents removal of the first journal file.
  for (const partition of [0, 1]) node.open(partition);
  await node.settle(node.folder.journal.sync());
  const from = machine.disk.content("journal/1.log").length;
  for (let i = 0; i < 30; i++) await node.settle(node.set(0, `key${i}`, "void"));
  const torn = machine.disk.content("journal/1.log").fill(0, from, from + 8);
  machine.disk.put("journal/1.log", torn);
  node = await machine.start({ fsync: "everysec" });
  expect(node.text(0)).toBe("");
  await node.settle(node.set(0, "a", "1"));
  await node.settle(node.folder.checkpoints.request(0));
  await node.settle(node.set(0, "b", "2"));
  await node.settle(node.folder.journal.sync());
  machine.damage("journal/2.log", 0);
  node = await machine.start();
  expect([...node.folder.partitions].sort()).toEqual([
    [0, true],
    [1, false],
  ]);
  expect(node.text(0)).toBe("a=1,b=2");
});

test("a data folder rejects a second process, a different owner, a damaged identity and a newer format", async () => {
  const machine = new Machine();
  const owner = { node: "a", platform: "p", partitions: 8 };
  const node = await machine.start();
  const second = new DiskNode(machine.disk, machine.runtime);
  await expect(second.start()).rejects.toMatchObject({ code: "DATA_DIR_LOCKED" });
  await node.settle(node.folder.close());
  for (const change of [{ node: "b" }, { platform: "q" }, { partitions: 16 }]) {
    const foreign = machine.start({ owner: { ...owner, ...change } });
    await expect(foreign).rejects.toMatchObject({ code: "DATA_DIR_FOREIGN" });
  }
  const identity = machine.disk.content("identity.state");
  machine.damage("identity.state");
  await expect(machine.start()).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  machine.disk.names.delete("identity.state");
  await expect(machine.start()).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  machine.disk.put("identity.state", identity);
  const last = await machine.start();
  await last.settle(
    new StateFiles(last.process).write("identity", { ...owner, format: 2, disk: "0", boots: [] }),
  );
  await expect(machine.start()).rejects.toMatchObject({ code: "DATA_DIR_TOO_NEW" });
});

test("a data folder keeps its recent boot IDs, also after joining a cluster", async () => {
  const machine = new Machine();
  const boots: string[] = [];
  for (let i = 0; i < 3; i++) boots.push((await machine.start()).folder.identity.boot);
  let node = await machine.start();
  const { boot, disk } = node.folder.identity;
  expect(node.folder.identity.boots).toEqual([...boots, boot]);
  expect(new Set(node.folder.identity.boots).size).toBe(4);
  await node.settle(node.folder.identity.joined({ history: "h" }));
  machine.disk.cutPower(0);
  node = await machine.start();
  expect(node.folder.identity).toMatchObject({ disk, cluster: { history: "h" } });
  expect(node.folder.identity.boots).toEqual([...boots, boot, node.folder.identity.boot]);
});

test("a full disk is reported, keeps writing with its reserve, and recovers when space returns", async () => {
  const machine = new Machine();
  machine.disk.capacityBytes = 40_000;
  let node = await machine.start({ fsync: "everysec" });
  node.open(0);
  await node.settle(node.set(0, "a", "1"));
  await machine.runtime.advance(100);
  expect(node.folder.isFull).toBe(false);
  machine.disk.capacityBytes -= machine.disk.freeBytes;
  await node.settle(node.set(0, "b", "2"));
  expect(node.folder.isFull).toBe(true);
  await node.settle(node.set(0, "b", "3"));
  machine.disk.capacityBytes += 40_000;
  await machine.runtime.advance(2_000);
  expect(node.folder.isFull).toBe(false);
  expect(node.failures).toEqual([]);
  node = await machine.start();
  expect(node.text(0)).toBe("a=1,b=3");
});

test("a reserve that is closed while it is being created leaves the folder alone", async () => {
  for (const capacityBytes of [0, 40_000]) {
    const { disk, runtime } = new Machine();
    disk.capacityBytes = capacityBytes;
    const reserve = new Reserve(disk.mount(runtime), runtime, 4_096);
    void reserve.create();
    reserve.close();
    await runtime.advance(500);
    disk.capacityBytes = 40_000;
    await runtime.advance(5_000);
    expect([...disk.names.keys()]).toEqual([]);
  }
});

test("a disk failure is reported once, and no write is confirmed afterwards", async () => {
  const machine = new Machine();
  const node = await machine.start();
  node.open(0);
  await node.settle(node.set(0, "a", "1"));
  machine.disk.faults = { ...calmDisk, failedWrite: 1 };
  let isSafe = false;
  void node.set(0, "b", "2").then(() => {
    isSafe = true;
  });
  await machine.runtime.advance(5_000);
  expect(isSafe).toBe(false);
  expect(node.failures).toMatchObject([{ code: "EIO" }]);
  await expect(node.settle(node.folder.close())).rejects.toMatchObject({ code: "EIO" });
});

test("the saved partition map survives a power loss, and is ignored if corrupt", async () => {
  const machine = new Machine();
  let node = await machine.start();
  expect(await node.settle(readMapFile(node.process))).toBeUndefined();
  await node.settle(node.folder.saveMap({ epoch: 7, rows: ["ä"] }));
  machine.disk.cutPower(0);
  node = await machine.start();
  expect(await node.settle(readMapFile(node.process))).toEqual({ epoch: 7, rows: ["ä"] });
  machine.damage("map.state");
  expect(await node.settle(readMapFile(node.process))).toBeUndefined();
});

test("a start renames identity.json, and keeps its content", async () => {
  const machine = new Machine();
  const node = await machine.start();
  await node.settle(node.folder.identity.joined(""));
  await node.settle(node.process.rename("identity.state", "identity.json"));
  expect((await machine.start()).folder.identity.disk).toBe(node.folder.identity.disk);
  expect(machine.disk.names.has("identity.json")).toBe(false);
});

import { expect, test } from "vitest";
import { calmDisk } from "../../tests/simulation/fakes/sim-disk.ts";
import { JournalBench } from "../../tests/support/node/journal.ts";

/** `1;2;3;` and so on. */
function written(from: number, to: number): string {
  return Array.from({ length: to - from + 1 }, (_, i) => `${from + i};`).join("");
}

test.each(["everysec", "never"] as const)("%s: flushed writes survive a process crash", async (fsync) => {
  const bench = new JournalBench(fsync);
  await bench.start();
  for (let lsn = 1; lsn <= 3; lsn++) expect(bench.write(lsn)).toBe(true);
  bench.journal.flush();
  expect(bench.write(4)).toBe(true);
  bench.journal.flush();
  bench.write(5);
  expect((await bench.start()).bodies).toEqual(["1;2;3;", "4;"]);
  expect(bench.confirmed).toEqual([]);
});

test("everysec: writes older than a second survive a power loss", async () => {
  const bench = new JournalBench("everysec");
  await bench.start();
  bench.write(1);
  await bench.runtime.advance(1_010);
  bench.write(2);
  await bench.runtime.advance(500);
  bench.disk.cutPower(0);
  expect((await bench.start()).bodies).toEqual(["1;"]);
});

test("never: explicitly synced writes survive a power loss", async () => {
  const bench = new JournalBench("never");
  await bench.start();
  bench.write(1);
  await bench.settle(bench.journal.sync());
  bench.write(2);
  await bench.runtime.advance(60_000);
  bench.disk.cutPower(0);
  expect((await bench.start()).bodies).toEqual(["1;"]);
});

test("everysec: writes block when syncing falls two seconds behind", async () => {
  const bench = new JournalBench("everysec");
  await bench.start();
  bench.disk.faults = { ...calmDisk, syncMs: [3_000, 3_000] };
  expect(bench.write(1)).toBe(true);
  await bench.runtime.advance(1_900);
  expect(bench.write(2)).toBe(true);
  await bench.runtime.advance(200);
  expect(bench.write(3)).toBe(false);
  await bench.runtime.advance(1_800);
  expect(bench.write(4)).toBe(false);
  // The sync completes, but it didn't cover the second write, which is now two seconds old too.
  await bench.runtime.advance(200);
  expect(bench.write(5)).toBe(false);
  expect(bench.confirmed).toEqual([]);
  await bench.runtime.advance(3_000);
  expect(bench.confirmed).toEqual([5]);
  expect(bench.write(6)).toBe(true);
  bench.journal.flush();
  expect((await bench.start()).bodies.join("")).toBe(written(1, 6));
});

test("always: a write is confirmed once durable, and writes that arrive meanwhile share the next sync", async () => {
  const bench = new JournalBench("always");
  await bench.start();
  expect(bench.write(1)).toBe(false);
  await bench.runtime.settle();
  for (let lsn = 2; lsn <= 5; lsn++) {
    expect(bench.write(lsn)).toBe(false);
    await bench.runtime.settle();
  }
  expect(bench.confirmed).toEqual([]);
  while (bench.confirmed.length === 0) await bench.runtime.advance(0.1);
  expect(bench.confirmed).toEqual([1]);
  await bench.runtime.advance(10);
  expect(bench.confirmed).toEqual([1, 5]);
  bench.disk.cutPower(0);
  expect((await bench.start()).bodies).toEqual(["1;", "2;3;4;5;"]);
});

test.each(["always", "everysec"] as const)(
  "%s: a write of several MiB stays in order with the others",
  async (fsync) => {
    const bench = new JournalBench(fsync);
    await bench.start();
    const large = "0123456789".repeat(350_000);
    bench.write(1);
    expect(bench.write(2, large)).toBe(false);
    expect(bench.write(3)).toBe(false);
    await bench.runtime.advance(100);
    expect(bench.confirmed.slice(-2)).toEqual([2, 3]);
    expect(bench.write(4)).toBe(fsync === "everysec");
    bench.journal.flush();
    await bench.runtime.advance(100);
    const { bodies } = await bench.start();
    expect(bodies.map(({ length }) => length)).toEqual([2, large.length, 2, 2]);
    expect(bodies[1]).toBe(large);
  },
);

test("the writes of one tick are packed into as few frames as possible", async () => {
  const bench = new JournalBench("always");
  await bench.start();
  const body = "x".repeat(100_000);
  for (let lsn = 1; lsn <= 50; lsn++) bench.write(lsn, `${lsn}${body}`);
  expect(bench.journal.waitingBytes).toBeGreaterThan(5_000_000);
  await bench.runtime.advance(200);
  expect(bench.confirmed.at(-1)).toBe(50);
  expect(bench.journal.waitingBytes).toBe(0);
  const { bodies } = await bench.start();
  expect(bodies.join("").replaceAll(body, ";")).toBe(written(1, 50));
  expect(bodies.length).toBe(5);
});

test.each(["always", "everysec"] as const)(
  "%s: journal files are rotated, and removed when no longer needed",
  async (fsync) => {
    const bench = new JournalBench(fsync, 2_000);
    await bench.start();
    for (let lsn = 1; lsn <= 300; lsn++) {
      bench.write(lsn);
      await bench.runtime.advance(25);
    }
    await bench.settle(bench.journal.sync());
    const count = (): number =>
      [...bench.disk.names.keys()].filter((path) => path.startsWith("journal/")).length;
    expect(count()).toBeGreaterThan(5);
    await bench.settle(bench.files.release(0));
    expect((await bench.start()).bodies.join("")).toBe(written(1, 300));
    // The previous process's files are removed too.
    await bench.settle(bench.files.release(Number.POSITIVE_INFINITY));
    expect(count()).toBe(1);
    expect(await bench.start()).toEqual({ bodies: [], lost: [] });
  },
);

test("after a failed sync nothing is confirmed any more, and the file isn't written to again", async () => {
  const bench = new JournalBench("everysec");
  await bench.start();
  bench.disk.faults = { ...calmDisk, failedSync: 1 };
  bench.write(1);
  await bench.runtime.advance(1_100);
  expect(bench.failures).toMatchObject([{ code: "EIO" }]);
  bench.disk.faults = calmDisk;
  bench.write(2);
  await expect(bench.settle(bench.journal.sync())).rejects.toMatchObject({ code: "EIO" });
  expect(bench.confirmed).toEqual([]);
  expect(bench.failures).toHaveLength(1);
  expect((await bench.start()).bodies).toEqual(["1;"]);
});

test("always: after a failed write nothing is confirmed any more", async () => {
  const bench = new JournalBench("always");
  await bench.start();
  bench.write(1);
  await bench.runtime.advance(10);
  bench.disk.faults = { ...calmDisk, failedWrite: 1 };
  bench.write(2);
  await bench.runtime.advance(10);
  bench.disk.faults = calmDisk;
  bench.write(3);
  await bench.runtime.advance(10);
  expect(bench.confirmed).toEqual([1]);
  expect(bench.failures).toMatchObject([{ code: "EIO" }]);
});

test("closing the journal makes all its writes durable", async () => {
  const bench = new JournalBench("everysec");
  await bench.start();
  bench.write(1);
  await bench.settle(bench.journal.close());
  bench.disk.cutPower(0);
  expect((await bench.start()).bodies).toEqual(["1;"]);
});

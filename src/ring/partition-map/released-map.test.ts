import { expect, onTestFinished, test } from "vitest";
import { Embedded, joinRing, type Table } from "../index.ts";

test("the public ring exposes the partition map under its documented names", async () => {
  const common = { coordination: new Embedded(), partitions: 4, backups: 1 };
  const one = await joinRing({ ...common, node: "one" });
  onTestFinished(() => one.stop());
  const first = one.table;
  const events: [Table, Table][] = [];
  one.on("table", (...maps) => events.push(maps));
  const two = await joinRing({ ...common, node: "two" });
  onTestFinished(() => two.stop());

  await expect.poll(() => one.table.rows.map(({ backups }) => backups.length)).toEqual([1, 1, 1, 1]);
  expect(events[0]![1]).toBe(first);
  expect(events.at(-1)![0]).toBe(one.table);
  expect(Object.keys(one.table).sort().join(" ")).toBe("epoch members rows");
  expect(Object.keys(one.table.rows[0]!).sort().join(" ")).toBe(
    "backups came incoming owner since term wait wanted",
  );
});

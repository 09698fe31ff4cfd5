import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { UnsentRequests } from "../lifecycle/unsent-requests.ts";
import { inChunks } from "./chunks.ts";

function* endless(closed = () => {}) {
  try {
    for (let i = 0; ; i++) yield i;
  } finally {
    closed();
  }
}

test.each([
  [[1, 2, 3, 4], "1,2 3,4"],
  [[1, 2, 3, 4, 5], "1,2 3,4 5"],
])("an exiting process sends each remaining chunk of %j once", async (items, expected) => {
  const unsent = new UnsentRequests(new ManualRuntime());
  const sent: number[][] = [];
  const call = inChunks(items, { shareOf: () => 1 / 2, unsent }, async (chunk) => sent.push(chunk));
  expect(sent).toEqual([[1, 2]]);
  unsent.sendAll(1);
  expect(sent.join(" ")).toBe(expected);
  await call;
  expect([sent.join(" "), unsent.isEmpty]).toEqual([expected, true]);
});

test("an endless bulk write delays neither the exit nor close() beyond its limit", async () => {
  const runtime = new ManualRuntime();
  const unsent = new UnsentRequests(runtime);
  let chunks = 0;
  void inChunks(endless(), { unsent }, () => {
    chunks++;
    runtime.nowMs += 10;
    return new Promise(() => {});
  });
  unsent.sendAll(100);
  await Promise.all([unsent.sent(100), runtime.advance(100)]);
  expect(chunks).toBe(11);
});

test("a failed chunk ends its call, closes the iterable and leaves nothing to send", async () => {
  const unsent = new UnsentRequests(new ManualRuntime());
  let isClosed = false;
  const items = endless(() => {
    isClosed = true;
  });
  await expect(inChunks(items, { unsent }, () => Promise.reject(new Error("cut")))).rejects.toThrow("cut");
  expect([isClosed, unsent.isEmpty]).toEqual([true, true]);
});

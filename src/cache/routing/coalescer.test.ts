import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { Coalescer } from "./coalescer.ts";

test("a batch leaves at the end of its tick, or else after the previous reply or 2 ms", async () => {
  const runtime = new ManualRuntime();
  const coalescer = new Coalescer(runtime, { atTurnEnd: (_, fn) => runtime.soon(fn), sendNow() {} });
  const owner = { id: "owner" } as Member;
  const sent: number[] = [];
  const open = async (number: number) => {
    coalescer.open({ owner, send: () => void sent.push(number) });
    await runtime.advance(0);
  };
  await open(1);
  await open(2);
  expect(sent).toEqual([1]);
  coalescer.ended(owner);
  await runtime.advance(0);
  await open(3);
  coalescer.prune();
  expect(sent).toEqual([1, 2]);
  await runtime.advance(2);
  expect(sent).toEqual([1, 2, 3]);
});

/** A few seconds of `npm run fuzz:disk`. */
import { expect, test } from "vitest";
import { DiskFuzzer } from "./disk-files.ts";

test("damaged journals and checkpoints yield only written data, and every gap is reported", async () => {
  const fuzzer = new DiskFuzzer(20_260_118);
  const inputs = 15_000;
  for (let i = 0; i < inputs; i++) await fuzzer.one();
  const { bodies, gaps, cut, whole, checkpoints } = fuzzer.seen;
  expect(bodies).toBeGreaterThan(inputs);
  for (const count of [gaps, cut, whole, checkpoints]) expect(count).toBeGreaterThan(inputs / 20);
});

test("the readers handle every bit flip and truncation of a journal and a checkpoint", async () => {
  const fuzzer = new DiskFuzzer(1);
  await fuzzer.all();
  expect(fuzzer.seen.checkpoints).toBeGreaterThan(1_000);
  expect(fuzzer.seen.gaps).toBeGreaterThan(1_000);
});

import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { SilenceWatch } from "./silence.ts";

const quietChecksMax = 8;

test("a connection with a pending call is reported silent after too many checks without input", async () => {
  const runtime = new ManualRuntime();
  const silence = new SilenceWatch(runtime, quietChecksMax);
  const silent: string[] = [];
  const connection = (name: string, receivedBytes: () => number | undefined): (() => void) =>
    silence.add(receivedBytes, () => silent.push(name));
  const check = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) {
      silence.check();
      await runtime.settle();
    }
  };
  let bytes = 0;
  connection("cut", () => 7);
  connection("heard", () => ++bytes);
  connection("unused", () => undefined);
  const unwatch = connection("closed", () => 7);
  await check(quietChecksMax);
  expect(silent).toEqual([]);
  unwatch();
  await check(3 * quietChecksMax);
  expect(silent).toEqual(["cut"]);
});

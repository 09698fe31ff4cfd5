import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { SilenceWatch } from "./silence.ts";

const quietLooksMax = 8;

test("a connection with a pending call is reported silent after too many checks without input", async () => {
  const runtime = new ManualRuntime();
  const silence = new SilenceWatch(runtime, quietLooksMax);
  const silent: string[] = [];
  const connection = (name: string, heardBytes: () => number | undefined): (() => void) =>
    silence.add(heardBytes, () => silent.push(name));
  const look = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) {
      silence.look();
      await runtime.settle();
    }
  };
  let bytes = 0;
  connection("cut", () => 7);
  connection("heard", () => ++bytes);
  connection("unused", () => undefined);
  const unwatch = connection("closed", () => 7);
  await look(quietLooksMax);
  expect(silent).toEqual([]);
  unwatch();
  await look(3 * quietLooksMax);
  expect(silent).toEqual(["cut"]);
});

import { expect, test } from "vitest";
import { silentLog } from "../telemetry/log.ts";
import { RingEmitter } from "./ring-emitter.ts";

class Emitter extends RingEmitter {
  say(): void {
    this.notify("lost", [1, 2]);
  }
}

test("a listener that throws is logged, and later listeners are still called", () => {
  const errors: object[] = [];
  const emitter = new Emitter({ ...silentLog, error: (fields) => void errors.push(fields) });
  const reported: number[][] = [];
  emitter.on("lost", () => {
    throw new Error("no");
  });
  emitter.on("lost", (partitions) => void reported.push(partitions));
  emitter.once("lost", (partitions) => void reported.push(partitions));
  emitter.say();
  emitter.say();
  expect(reported).toEqual([
    [1, 2],
    [1, 2],
    [1, 2],
  ]);
  expect(errors).toHaveLength(2);
});

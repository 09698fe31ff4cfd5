import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { Scheduler } from "./scheduler.ts";

test("chunks share 2 ms per tick, run round-robin by owner, and an exception fails only its own chunk", async () => {
  const runtime = new ManualRuntime();
  const thrown: unknown[] = [];
  const scheduler = new Scheduler(runtime);
  const done: string[] = [];
  const failed = (error: unknown): void => void thrown.push(error);
  const run = (owner: object, name: string): void =>
    scheduler.run(
      owner,
      () => {
        done.push(name);
        runtime.nowMs += 0.75;
      },
      failed,
    );
  const [a, b] = [{}, {}];
  for (let i = 1; i <= 6; i++) run(a, `a${i}`);
  expect(done).toEqual(["a1", "a2", "a3"]);
  run(b, "b1");
  scheduler.run(
    b,
    () => {
      throw new Error("broken");
    },
    failed,
  );
  run(b, "b2");
  expect(done).toHaveLength(3);
  await runtime.settle();
  expect(done.slice(3)).toEqual(["a4", "b1", "a5", "a6", "b2"]);
  expect(thrown).toEqual([new Error("broken")]);
});

test("a chain of 100,000 chunks, each scheduling the next, doesn't overflow the stack", async () => {
  const runtime = new ManualRuntime();
  const scheduler = new Scheduler(runtime);
  let left = 100_000;
  const fail = (error: unknown): void => expect(error).toBeUndefined();
  const next = (): void => {
    if (--left > 0) scheduler.run(runtime, next, fail);
  };
  scheduler.run(runtime, next, fail);
  await runtime.settle();
  expect(left).toBe(0);
});

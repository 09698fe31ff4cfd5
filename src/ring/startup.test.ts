import { beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { RingcacheError } from "../base/errors.ts";
import { silentLog } from "../telemetry/log.ts";
import { Startup } from "./startup.ts";

const timeoutMs = 10_000;
const noAnswer = new RingcacheError("COORDINATION_TIMEOUT", "NATS didn't answer");
const noRoom = new RingcacheError("COORDINATION_REFUSED", "NATS has no room");

let runtime: ManualRuntime;
let logged: object[];
let startup: Startup;

beforeEach(() => {
  runtime = new ManualRuntime();
  logged = [];
  const log = { ...silentLog, warn: (fields: object) => void logged.push(fields) };
  startup = new Startup({ runtime, log, timeoutMs });
});

function never(): Promise<never> {
  return new Promise(() => {});
}

/** Captures the result or error for later inspection. */
function outcome<T>(step: Promise<T>): Promise<unknown> {
  return step.catch((error: unknown) => error);
}

test("a startup timeout reports the store's last error, which is logged only once", async () => {
  const ended = outcome(startup.until("the bucket b", () => Promise.reject(noAnswer)));
  await runtime.advance(timeoutMs);
  const error = await ended;
  expect(error).toMatchObject({ code: "DEADLINE_EXCEEDED", cause: noAnswer });
  expect(error).toMatchObject({ message: expect.stringMatching(/the bucket b.*NATS didn't answer/) });
  expect(logged).toEqual([{ event: "start-waits", for: "the bucket b", error: noAnswer.message }]);
});

test("transient failures are retried until the step succeeds", async () => {
  const answers = [
    () => Promise.reject(noAnswer),
    () => Promise.resolve(undefined),
    () => Promise.resolve(7),
  ];
  const found = startup.until("an answer", () => answers.shift()!());
  await runtime.advance(1_000);
  expect(await found).toBe(7);
});

test("a permanent store error aborts startup immediately, whichever step is pending", async () => {
  const ended = outcome(startup.within("something else", never()));
  startup.storeFailed(noRoom);
  expect(await ended).toBe(noRoom);
});

test("an error that doesn't come from the store isn't retried", async () => {
  const mismatch = new RingcacheError("PARTITIONS_MISMATCH", "64, not 32");
  expect(await outcome(startup.until("the settings", () => Promise.reject(mismatch)))).toBe(mismatch);
});

test("abort rejects pending steps, even between two attempts", async () => {
  const waiting = outcome(startup.within("something", never()));
  const trying = outcome(startup.until("something else", () => Promise.resolve(undefined)));
  await runtime.settle();
  startup.abort();
  expect([await waiting, await trying]).toMatchObject([{ code: "CLOSED" }, { code: "CLOSED" }]);
  expect(startup.isAborted).toBe(true);
});

test("untimed work pauses the startup deadline", async () => {
  await runtime.advance(timeoutMs / 2);
  const own = startup.untimed(new Promise((resolve) => runtime.after(9 * timeoutMs, () => resolve("read"))));
  await runtime.advance(9 * timeoutMs);
  expect(await own).toBe("read");
  expect(logged).toEqual([{ event: "start-waits", for: "the coordination store" }]);
  const ended = outcome(startup.within("the others", never()));
  let isOver = false;
  void ended.then(() => {
    isOver = true;
  });
  await runtime.advance(timeoutMs / 2 - 1);
  expect(isOver).toBe(false);
  await runtime.advance(1);
  expect(await ended).toMatchObject({ code: "DEADLINE_EXCEEDED" });
});

test("aborts, store errors and the deadline have no effect after startup has succeeded", async () => {
  const later = startup.within(
    "something",
    new Promise((resolve) => runtime.after(2 * timeoutMs, () => resolve("done"))),
  );
  startup.close();
  startup.abort();
  startup.storeFailed(noRoom);
  await runtime.advance(2 * timeoutMs);
  expect(await later).toBe("done");
  expect(startup.isAborted).toBe(false);
});

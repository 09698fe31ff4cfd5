import { beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import { BufferBudget, type BufferHolder } from "./buffer-budget.ts";

const kib = 1024;

let runtime: ManualRuntime;
let budget: BufferBudget;
let logged: object[];
let closed: string[];

class Client implements BufferHolder {
  heldBytes = 0;
  movedBytes = 0;
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  hold(bytes: number): this {
    this.heldBytes = bytes;
    budget.grown(this);
    return this;
  }

  closeForMemory(): void {
    this.heldBytes = 0;
    closed.push(this.name);
  }
}

beforeEach(() => {
  runtime = new ManualRuntime();
  logged = [];
  closed = [];
  const log: Log = { ...silentLog, warn: (fields) => void logged.push(fields) };
  budget = new BufferBudget({ sizeBytesMax: 1_000 * kib, runtime, log });
});

test("only the largest client is closed when the buffer budget is exceeded", () => {
  new Client("a").hold(300 * kib);
  new Client("b").hold(600 * kib);
  new Client("c").hold(90 * kib);
  expect(closed).toEqual([]);
  new Client("d").hold(20 * kib);
  expect(closed).toEqual(["b"]);
  expect([budget.heldBytes, budget.closed]).toEqual([410 * kib, 1]);
});

test("among clients of similar size, the longest-stalled one is closed", async () => {
  const [moving, still] = [new Client("moving").hold(400 * kib), new Client("still").hold(390 * kib)];
  await runtime.advance(10);
  moving.movedBytes += 1;
  new Client("new").hold(300 * kib);
  expect(closed).toEqual([still.name]);
});

test("no client is closed for memory that has already been released", () => {
  const client = new Client("a").hold(900 * kib);
  client.heldBytes = 100 * kib;
  new Client("b").hold(800 * kib);
  expect(closed).toEqual([]);
  budget.gone(client);
  expect(budget.heldBytes).toBe(800 * kib);
});

test("internal queues count against the buffer budget but are never closed", () => {
  const queue = { heldBytes: 0 };
  budget.include(queue);
  queue.heldBytes = 990 * kib;
  new Client("a").hold(20 * kib);
  expect(closed).toEqual(["a"]);
  expect(budget.hasRoomFor(100 * kib)).toBe(false);
  expect(budget.refused).toBe(1);
});

test("making room for a request closes clients of comparable size, but not much smaller ones", () => {
  for (let i = 0; i < 10; i++) new Client(`${i}`).hold(90 * kib);
  expect(budget.hasRoomFor(100 * kib)).toBe(true);
  expect(budget.hasRoomFor(150 * kib)).toBe(true);
  expect(closed).toEqual(["0"]);
  expect(budget.hasRoomFor(500 * kib)).toBe(false);
  expect(budget.hasRoomFor(2_000 * kib)).toBe(false);
  expect(closed).toEqual(["0"]);
});

test("the buffers-full warning is rate-limited but counts every closed client", async () => {
  for (let i = 0; i < 50; i++) new Client(`${i}`).hold(600 * kib);
  expect(logged).toMatchObject([{ event: "buffers-full", closed: 1 }]);
  await runtime.advance(10_000);
  new Client("last").hold(600 * kib);
  expect(logged).toMatchObject([{ closed: 1 }, { closed: 49 }]);
  expect(budget.closed).toBe(50);
});

test("the memory of a closed client counts as being freed until the tick ends", async () => {
  new Client("a").hold(600 * kib);
  expect(budget.isFreeing).toBe(false);
  new Client("b").hold(600 * kib);
  expect([closed.length, budget.isFreeing]).toEqual([1, true]);
  await runtime.advance(0);
  expect(budget.isFreeing).toBe(false);
});

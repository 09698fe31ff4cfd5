import { beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { silentLog } from "../telemetry/log.ts";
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

test("the largest client is closed when all together hold too much, and no other", () => {
  new Client("a").hold(300 * kib);
  new Client("b").hold(600 * kib);
  new Client("c").hold(90 * kib);
  expect(closed).toEqual([]);
  new Client("d").hold(20 * kib);
  expect(closed).toEqual(["b"]);
  expect([budget.heldBytes, budget.closed]).toEqual([410 * kib, 1]);
});

test("of clients that hold about as much the one goes that has stood still for the longest", async () => {
  const [moving, still] = [new Client("moving").hold(400 * kib), new Client("still").hold(390 * kib)];
  await runtime.advance(10);
  moving.movedBytes += 1;
  new Client("new").hold(300 * kib);
  expect(closed).toEqual([still.name]);
});

test("what has been given back meanwhile closes nobody", () => {
  const client = new Client("a").hold(900 * kib);
  client.heldBytes = 100 * kib;
  new Client("b").hold(800 * kib);
  expect(closed).toEqual([]);
  budget.gone(client);
  expect(budget.heldBytes).toBe(800 * kib);
});

test("queues of the node's own count and are never closed", () => {
  const queue = { heldBytes: 0 };
  budget.include(queue);
  queue.heldBytes = 990 * kib;
  new Client("a").hold(20 * kib);
  expect(closed).toEqual(["a"]);
  expect(budget.hasRoomFor(100 * kib)).toBe(false);
  expect(budget.refused).toBe(1);
});

test("there is room for a request at the cost of clients that hold as much, not of smaller ones", () => {
  for (let i = 0; i < 10; i++) new Client(`${i}`).hold(90 * kib);
  expect(budget.hasRoomFor(100 * kib)).toBe(true);
  expect(budget.hasRoomFor(150 * kib)).toBe(true);
  expect(closed).toEqual(["0"]);
  expect(budget.hasRoomFor(500 * kib)).toBe(false);
  expect(budget.hasRoomFor(2_000 * kib)).toBe(false);
  expect(closed).toEqual(["0"]);
});

test("many closed clients make few lines in the log, and each is counted", async () => {
  for (let i = 0; i < 50; i++) new Client(`${i}`).hold(600 * kib);
  expect(logged).toMatchObject([{ event: "buffers-full", closed: 1 }]);
  await runtime.advance(10_000);
  new Client("last").hold(600 * kib);
  expect(logged).toMatchObject([{ closed: 1 }, { closed: 49 }]);
  expect(budget.closed).toBe(50);
});

test("what closed clients held comes back after the turn", async () => {
  new Client("a").hold(600 * kib);
  expect(budget.isFreeing).toBe(false);
  new Client("b").hold(600 * kib);
  expect([closed.length, budget.isFreeing]).toEqual([1, true]);
  await runtime.advance(0);
  expect(budget.isFreeing).toBe(false);
});

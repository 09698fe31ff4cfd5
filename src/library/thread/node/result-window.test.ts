import * as fc from "fast-check";
import { expect, test } from "vitest";
import { systemRuntime } from "../../../base/runtime.ts";
import {
  atomicBatchOf,
  Code,
  ofKey,
  type PlainCode,
  type Request,
} from "../../../engine/keyspace/operation.ts";
import { mayChange } from "../../../engine/operations/execute.ts";
import { spanOf } from "../../../storage/span.ts";
import { type Attempt, ResultWindow, unreadBytesMax } from "./result-window.ts";

const value = spanOf(Buffer.alloc(unreadBytesMax / 2));
const keysOf = (request: Request) =>
  ("parts" in request ? request.parts : [request]).map(({ keys }) => keys[0]!.latin1);

function requestOf(code: PlainCode, keys: string): Request {
  const parts = [...keys].map((key) => ofKey(code, Buffer.from(key)));
  return parts.length === 1 ? parts[0]! : atomicBatchOf(parts);
}

/** Returns how often the request's keys have been written. */
function apply(versions: Map<string, number>, request: Request): unknown {
  if (mayChange(request)) for (const key of keysOf(request)) versions.set(key, (versions.get(key) ?? 0) + 1);
  return keysOf(request).map((key) => versions.get(key));
}

/** A node that executes requests as they begin, and answers them when it is told to. */
class Node {
  readonly versions = new Map<string, number>();
  readonly inFlight: [Attempt, unknown][] = [];
  readonly answers: [number, unknown][] = [];
  readonly ticks: (() => void)[] = [];
  readonly window = new ResultWindow({ ...systemRuntime, soon: (fn) => this.ticks.push(fn) }, (attempt) =>
    this.inFlight.push([attempt, apply(this.versions, attempt.sent.request)]),
  );
  unreadBytes = 0;
  requests = 0;

  add(request: Request): void {
    this.window.add({ id: this.requests++, request, deadlineMs: 0, trace: undefined });
  }

  answer(from = 0): void {
    for (const [attempt, seen] of this.inFlight.splice(from)) {
      if (!this.window.accepts(attempt, value)) continue;
      this.window.take(value.length);
      this.unreadBytes += value.length;
      this.answers.push([attempt.sent.id, seen]);
    }
  }

  read(): void {
    this.window.release(this.unreadBytes);
    this.unreadBytes = 0;
  }

  tick(): void {
    for (const fn of this.ticks.splice(0)) fn();
  }
}

test("every request is answered once, as if all had been executed in the order of the calls", async () => {
  const request = fc.tuple(
    fc.constantFrom(Code.get, Code.get, Code.delete),
    fc.constantFrom("a", "b", "ab", "ba"),
  );
  const step = fc.oneof(
    { arbitrary: request, weight: 4 },
    fc.nat(3),
    fc.constantFrom("read" as const, "tick" as const),
  );
  const property = fc.property(fc.array(step, { minLength: 40 }), (steps) => {
    const [node, versions, expected] = [new Node(), new Map(), [] as unknown[]];
    for (const step of steps) {
      if (typeof step === "number") node.answer(step);
      else if (typeof step === "string") node[step]();
      else {
        node.add(requestOf(...step));
        expected.push(apply(versions, requestOf(...step)));
      }
    }
    for (const _ of steps) for (const step of ["answer", "read", "tick"] as const) node[step]();
    expect(node.answers.sort(([a], [b]) => a - b)).toEqual([...expected.entries()]);
  });
  await fc.assert(property, { seed: 1, numRuns: 300 });
});

test("reads that are all in flight stay within the limit, and each is repeated at most once", () => {
  const node = new Node();
  for (let i = 0; i < 10; i++) node.add(requestOf(Code.get, "a"));
  node.add(requestOf(Code.delete, "b"));
  node.inFlight.pop();
  for (const inFlight of [10, 2, 2, 2, 2]) {
    expect(node.inFlight).toHaveLength(inFlight);
    node.answer();
    expect(node.unreadBytes).toBe(unreadBytesMax);
    node.read();
    node.tick();
  }
  expect(node.answers).toHaveLength(10);
});

test.each([
  ["closing", [0, 1]],
  ["exiting", [1]],
] as const)("the application is %s, so the waiting requests %j begin at once", (state, begun) => {
  const node = new Node();
  node.window.take(unreadBytesMax);
  node.add(requestOf(Code.get, "a"));
  node.answer();
  node.add(requestOf(Code.delete, "a"));
  expect(node.inFlight).toEqual([]);
  node.window.lift(state);
  expect(node.inFlight.map(([{ sent }]) => sent.id)).toEqual(begun);
});

test("requests for other keys pass the queue, and so do their small results", () => {
  const node = new Node();
  node.window.take(unreadBytesMax);
  node.add(requestOf(Code.get, "a"));
  node.answer();
  node.add(requestOf(Code.delete, "bb"));
  node.add(requestOf(Code.get, "c"));
  expect(node.inFlight.map(([attempt]) => node.window.accepts(attempt, spanOf(Buffer.alloc(8_000))))).toEqual(
    [true, true],
  );
});

import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import type { Gate } from "./gate.ts";
import { RemoteSession } from "./reader-session.ts";

/** A reader with a lease of 500 ms. */
function reader() {
  const runtime = new ManualRuntime();
  const sent: { acknowledge(value?: unknown): void; fail(error: Error): void }[] = [];
  const sendInvalidations = () => new Promise((acknowledge, fail) => sent.push({ acknowledge, fail }));
  const session = new RemoteSession({
    runtime,
    isEventual: false,
    sendInvalidations,
    lapsed() {},
    ended() {},
  });
  session.grant(500);
  const write = async () => {
    let waits = 0;
    session.drop(1, { add: () => waits++, leave: () => waits-- } as unknown as Gate);
    await runtime.settle();
    return { ...sent.at(-1)!, waits: () => waits };
  };
  return { runtime, session, write };
}

test("a write waits for a slow reader until its lease ends, and the reader keeps its session", async () => {
  const { runtime, session, write } = reader();
  const first = await write();
  await runtime.advance(509);
  expect(first.waits()).toBe(1);
  await runtime.advance(3);
  expect([first.waits(), session.grant(500)]).toEqual([0, false]);
  first.acknowledge();
  await runtime.settle();
  expect([first.waits(), session.isOver, session.grant(500)]).toEqual([0, false, true]);
});

test("a reader gets no lease before it has acknowledged an answered write, but gets one during constant writes", async () => {
  const { runtime, session, write } = reader();
  await runtime.advance(600);
  const first = await write();
  await runtime.advance(2);
  expect([first.waits(), session.grant(500), session.grant(500)]).toEqual([0, false, false]);
  const second = await write();
  first.acknowledge();
  await runtime.advance(10);
  expect([second.waits(), session.grant(500)]).toEqual([1, true]);
});

test.each([0, 1_000])(
  "an invalidation that fails after %i ms ends the session, but not during its lease",
  async (afterMs) => {
    const { runtime, session, write } = reader();
    const first = await write();
    await runtime.advance(afterMs);
    first.fail(new Error("lost"));
    await runtime.advance(500);
    expect(session.isOver).toBe(afterMs > 0);
    await runtime.advance(20);
    expect([first.waits(), session.isOver]).toEqual([0, true]);
  },
);

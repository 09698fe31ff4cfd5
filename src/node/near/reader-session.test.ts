import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { sleep } from "../../base/runtime.ts";
import type { Gate } from "./gate.ts";
import { RemoteSession } from "./reader-session.ts";

/** A reader whose lease outlasts a note by 360 ms. */
function reader() {
  const runtime = new ManualRuntime();
  const sent: { acknowledge(value?: unknown): void; fail(error: Error): void }[] = [];
  const sendInvalidations = () => new Promise((acknowledge, fail) => sent.push({ acknowledge, fail }));
  const suspend = vi.fn(() => sleep(runtime, 360));
  const session = new RemoteSession({
    runtime,
    isEventual: false,
    sendInvalidations,
    suspend,
    lapsed() {},
    ended() {},
  });
  const write = async () => {
    let waits = 0;
    session.drop(1, { add: () => waits++, leave: () => waits-- } as unknown as Gate);
    await runtime.settle();
    return { ...sent.at(-1)!, waits: () => waits };
  };
  return { runtime, session, suspend, write };
}

test("a reader that is frozen for a period of its CPU limit gets no note", async () => {
  const { runtime, suspend, write } = reader();
  const first = await write();
  await runtime.advance(100);
  first.acknowledge();
  await runtime.advance(1_000);
  expect([first.waits(), suspend.mock.calls.length]).toEqual([0, 0]);
});

test("a write waits for a slow reader until its lease ends, and the reader keeps its session", async () => {
  const { runtime, session, write } = reader();
  const first = await write();
  await runtime.advance(509);
  expect(first.waits()).toBe(1);
  await runtime.advance(3);
  expect([first.waits(), (await write()).waits(), session.confirm()]).toEqual([0, 0, false]);
  expect(session.isOver).toBe(false);
});

test("a session is confirmed only when the answered writes are acknowledged, but also during constant writes", async () => {
  const { runtime, session, write } = reader();
  const first = await write();
  await runtime.advance(600);
  const second = await write();
  first.acknowledge();
  await runtime.advance(2);
  expect([second.waits(), session.confirm(), session.confirm()]).toEqual([0, false, false]);
  const third = await write();
  second.acknowledge();
  await runtime.advance(10);
  expect([third.waits(), session.confirm()]).toEqual([1, true]);
});

test("a note that a confirmation has overtaken releases no later write", async () => {
  const { runtime, session, write } = reader();
  const first = await write();
  await runtime.advance(200);
  first.acknowledge();
  await runtime.settle();
  expect(session.confirm()).toBe(true);
  const second = await write();
  await runtime.advance(400);
  expect(second.waits()).toBe(1);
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

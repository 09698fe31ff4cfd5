import { AsyncLocalStorage } from "node:async_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { IoTurn } from "./io-turn.ts";

function openTurn(): IoTurn {
  const turn = new IoTurn();
  onTestFinished(() => turn.close());
  return turn;
}

test("a chain of turns lets the event loop run, and keeps its async context", async () => {
  const [turn, context] = [openTurn(), new AsyncLocalStorage<string>()];
  let hasLooped = false;
  await context.run("request", async () => {
    await new Promise<void>((resolve) => turn.after(resolve));
    setImmediate(() => (hasLooped = true));
    for (let i = 0; i < 4; i++)
      expect(await new Promise((resolve) => turn.after(() => resolve(context.getStore())))).toBe("request");
  });
  expect(hasLooped).toBe(true);
});

test("work that throws becomes an uncaught exception, and the other work still runs", async () => {
  const turn = openTurn();
  const later = vi.spyOn(globalThis, "queueMicrotask").mockImplementationOnce(() => {});
  onTestFinished(() => later.mockRestore());
  turn.after(() => expect.fail("a listener's error"));
  await new Promise<void>((resolve) => turn.after(resolve));
  expect(later.mock.calls[0]![0]).toThrow("a listener's error");
});

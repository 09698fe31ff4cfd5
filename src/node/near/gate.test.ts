import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { Deadlines } from "../protocol/deadlines.ts";
import { Gate, GatedListener } from "./gate.ts";

test("a long chain of gates opens in order, and a gate with a reader of its own stays closed", () => {
  const opened: number[] = [];
  const gates = Array.from({ length: 50_000 }, (_, i) => new Gate(() => opened.push(i)));
  gates[0]!.add();
  for (let i = 1; i < gates.length; i++) gates[i]!.dependOn(gates[i - 1]!);
  gates[2]!.add();
  gates[0]!.leave();
  expect(opened).toEqual([0, 1]);
  gates[2]!.leave();
  expect(opened).toEqual([...gates.keys()]);
});

test("a reply fails if its gate, or one that it depends on, was aborted", () => {
  const [earlier, gate] = [new Gate(() => {}), new Gate(() => {})];
  earlier.add();
  gate.dependOn(earlier);
  const listener = { done: vi.fn(), failed: vi.fn(), waits: () => 0 };
  new GatedListener(listener, [gate], { waiting: 0, deadlines: new Deadlines(new ManualRuntime()) }).done(
    0,
    null,
  );
  earlier.leave(true);
  expect(listener.done).not.toHaveBeenCalled();
  expect(listener.failed.mock.calls[0]![1]).toMatchObject({ code: "LINK_LOST", outcome: "unknown" });
});

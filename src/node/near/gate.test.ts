import { expect, test } from "vitest";
import { Gate } from "./gate.ts";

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

import { expect, test } from "vitest";
import type { TableFigures } from "../statistics/savings.ts";
import { LosingTables } from "./losing-tables.ts";

/** The first of 100 windows after which the table is losing, if its hits have avoided `avoidedMs` in one window of every `period`. */
function firstLosingWindow(
  figures: Partial<TableFigures>,
  avoidedMs = 0,
  period = 1,
  others: TableFigures[] = [],
) {
  const losing = new LosingTables();
  for (let i = 0; i < 100; i++) {
    losing.addWindow({
      t: { cost_ms: 0, writes: 100, ...figures, avoided_ms: i % period === 0 ? avoidedMs : 0 },
    });
    losing.judge(others.map((t) => ({ t })));
    if (losing.tables.length > 0) return i + 1;
  }
  return undefined;
}

test("a table loses after three windows with ten writes, in which its costs are over twice the time avoided", () => {
  expect(firstLosingWindow({ cost_ms: 6 }, 10)).toBe(3);
  expect(firstLosingWindow({ cost_ms: 4 }, 10)).toBeUndefined();
  expect(firstLosingWindow({ writes: 9, cost_ms: 1_000 })).toBeUndefined();
});

test("a slow statement that hits once a minute keeps its table, but not for ever after its last hit", () => {
  expect(firstLosingWindow({ cost_ms: 100 }, 5_000, 6)).toBeUndefined();
  expect(firstLosingWindow({ cost_ms: 100 }, 5_000, 100)).toBeLessThan(30);
});

test("the processes' costs add up, but the triggers count once", () => {
  const other = { avoided_ms: 8, cost_ms: 0, writes: 100 };
  expect(firstLosingWindow({}, 0, 1, [other])).toBeUndefined();
  expect(firstLosingWindow({}, 0, 1, [{ ...other, cost_ms: 2 }])).toBe(3);
});

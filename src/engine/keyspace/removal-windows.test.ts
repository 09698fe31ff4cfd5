import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { covers, RemovalWindows } from "./removal-windows.ts";

test("a delayed message doesn't reopen a closed window", () => {
  const windows = new RemovalWindows(new ManualRuntime());
  windows.close(1);
  windows.open(1, 1_000, []);
  expect(windows.current).toEqual([]);
});

test("beyond the limits, windows cover more entries instead of taking more memory", async () => {
  const runtime = new ManualRuntime();
  const windows = new RemovalWindows(runtime);
  for (let id = 1; id <= 5_000; id++) windows.open(id, 1_000, [id]);
  expect(windows.current).toHaveLength(1_025);
  for (let id = 1; id < 5_000; id++) windows.close(id);
  expect(windows.current.map((window) => [covers(window, [5_000]), window.selectors.size])).toEqual([
    [true, 0],
  ]);
  await runtime.advance(1_000);
  expect(windows.current).toEqual([]);
});

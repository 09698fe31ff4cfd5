import { expect, test } from "vitest";
import { summarize } from "../../scripts/test/summary.mjs";

const passed = { name: "a", project: "unit", state: "passed" } as const;

test.each([
  ["quick", true, "optional", "nats-server is not installed", true],
  ["quick", true, "unit", "curl is not installed", false],
  ["full", true, "optional", "nats-server is not installed", false],
  ["full", true, "scenarios", "lazyfs is not installed", true],
  ["full", false, "system", "go is not installed", true],
] as const)(
  "the %s tier (CI: %s) names a skip in %s because %s, and passes: %s",
  (tier, isCi, project, reason, ok) => {
    const summary = summarize([passed, { name: "b", project, state: "skipped", reason }], { tier, isCi });
    const total = ok ? "1 passed, 0 failed, 1 skipped" : "1 passed, 1 failed";
    expect(summary).toEqual({ ok, lines: [expect.stringContaining(reason), "  b", total] });
  },
);

test("a run without tests fails", () => {
  expect(summarize([], { tier: "quick", isCi: false }).ok).toBe(false);
});

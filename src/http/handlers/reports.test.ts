import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { Reports } from "./reports.ts";

test("a report is built once for all requests of a tick, and rebuilt for later ones", async () => {
  const runtime = new ManualRuntime();
  const service = new StoreService(runtime);
  const reports = new Reports(runtime, service, async () => "more\n");
  for (const name of ["stats", "status", "cluster", "metrics"] as const) {
    const made = vi.spyOn(service, name);
    const answers = await Promise.all(Array.from({ length: 100 }, () => reports[name]()));
    expect(new Set(answers).size).toBe(1);
    expect(made).toHaveBeenCalledTimes(1);
    await reports[name]();
    expect(made).toHaveBeenCalledTimes(2);
  }
  expect(await reports.metrics()).toMatch(/more\n$/);
});

test("a failed report rejects all waiting requests, and the next request rebuilds it", async () => {
  const runtime = new ManualRuntime();
  const service = new StoreService(runtime);
  const reports = new Reports(runtime, service);
  vi.spyOn(service, "stats").mockImplementationOnce(() => {
    throw new Error("not now");
  });
  const answers = await Promise.allSettled([reports.stats(), reports.stats()]);
  expect(answers.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  expect(await reports.stats()).toContain("entries");
});

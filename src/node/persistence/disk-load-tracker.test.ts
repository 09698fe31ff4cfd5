import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import { DiskLoadTracker, describeLoading } from "./disk-load-tracker.ts";

test("loading logs its progress and remaining time every five seconds, and its totals at the end", async () => {
  const runtime = new ManualRuntime();
  const lines: object[] = [];
  const log = { ...silentLog, info: (fields: object) => void lines.push(fields) };
  const read = { totalBytes: 1_000, readBytes: 0 };
  const loading = new DiskLoadTracker({ runtime, log, read, entries: () => read.readBytes * 12 });
  expect(describeLoading(loading.progress)).toBe("loading from disk: 0 %, 0 entries so far");
  for (let second = 0; second < 8; second++) {
    await runtime.advance(1_000);
    read.readBytes += 100;
  }
  expect(lines).toEqual([{ event: "disk-loading", entries: 4_800, percent: 40, secondsLeft: 8 }]);
  expect(describeLoading(loading.progress)).toBe(
    "loading from disk: 80 %, 9,600 entries so far, about 2 s left",
  );
  loading.loaded(64);
  await runtime.advance(10_000);
  expect(lines.slice(1)).toEqual([
    { event: "disk-loaded", partitions: 64, entries: 9_600, bytes: 1_000, tookMs: 8_000 },
  ]);
});

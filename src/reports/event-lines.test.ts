import { expect, test } from "vitest";
import type { Log } from "../telemetry/log.ts";
import { logClusterEvents } from "./event-lines.ts";
import type { NewEvent } from "./map-events.ts";

function logged(self: string, coordinates: boolean, newEvents: readonly NewEvent[]): string[] {
  const lines: string[] = [];
  const write =
    (level: string) =>
    (fields: object, message: string): void =>
      void lines.push(`${level} ${JSON.stringify(fields)} ${message}`);
  const log: Log = { debug: write("debug"), info: write("info"), warn: write("warn"), error: write("error") };
  logClusterEvents(log, self, coordinates, newEvents);
  return lines;
}

const all: readonly NewEvent[] = [
  { kind: "joined", node: "a" },
  { kind: "handed-over", node: "a", from: "b", partitions: 8 },
  { kind: "handed-over", node: "c", from: "a", partitions: 1 },
  { kind: "handed-over", node: "c", from: "b", partitions: 5 },
  { kind: "promoted", node: "a", from: "d", partitions: 3 },
  { kind: "promoted", node: "b", from: "d", partitions: 4 },
  { kind: "recovered", node: "a", from: "a", partitions: 5 },
  { kind: "recovered", node: "b", from: "a", partitions: 6 },
  { kind: "degraded", node: "", partitions: 7 },
  { kind: "restored", node: "" },
  { kind: "evicting", node: "a" },
  { kind: "evicting", node: "b" },
  { kind: "evicting-ended", node: "a" },
];

test("a node logs only the events that concern it", () => {
  expect(logged("a", false, all)).toEqual([
    'info {"event":"partitions-handed-over","partitions":8,"from":"b","to":"a"} 8 partitions moved from b to a',
    'info {"event":"partitions-handed-over","partitions":1,"from":"a","to":"c"} 1 partition moved from a to c',
    'warn {"event":"partitions-promoted","partitions":3,"from":"d"} 3 partitions taken over from d, which died',
    'info {"event":"partitions-recovered","partitions":5} 5 partitions restored from disk',
    'info {"event":"evicting"} memory limit reached: evicting entries',
    'info {"event":"evicting-ended"} no entry has been evicted for 10 s',
  ]);
});

test("the coordinator logs cluster-wide events", () => {
  expect(logged("x", true, all)).toEqual([
    'info {"event":"copies-missing","partitions":7} 7 partitions with too few replicas',
    'info {"event":"copies-complete"} all partitions are fully replicated again',
  ]);
});

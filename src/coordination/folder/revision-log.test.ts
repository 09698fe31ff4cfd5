import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { type AppendResult, RevisionLog, snapshotEvery } from "./revision-log.ts";

let folder: string;
let path: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-log-"));
  path = join(folder, "log");
  RevisionLog.initialize(path, runtime);
});
afterEach(() => rmSync(folder, { recursive: true }));

const load = (): RevisionLog => RevisionLog.load(path)!;
const valueIn = (log: RevisionLog): string => Buffer.from(log.entries.get("a")!.value!).toString();

/** Appends without reading first, like a process that was paused just before linking. */
function append(log: RevisionLog, value: string): AppendResult {
  const source = join(folder, "draft");
  const result = log.append({ key: "a", value: Buffer.from(value) }, source, runtime);
  rmSync(source);
  log.cleanUp();
  return result;
}

function appendUntil(log: RevisionLog, revision: number): void {
  while (log.head.revision < revision) expect(append(log, "current")).toBe("appended");
}

test.each([0, 1, snapshotEvery - 1, snapshotEvery])(
  "writers paused at revision %i cannot commit under a name freed by cleanup, and readers ignore their files",
  (pausedAt) => {
    const active = load();
    appendUntil(active, pausedAt);
    const [first, second, reader] = [load(), load(), load()];
    appendUntil(active, pausedAt + 1);
    expect(append(first, "stale")).toBe("taken");
    appendUntil(active, 4 * snapshotEvery);
    expect(append(first, "stale")).toBe("unknown");
    expect(append(second, "stale")).not.toBe("appended");
    for (const log of [first, second, reader, load()]) {
      expect(log.advance()).toBe(true);
      expect([log.head.id, valueIn(log)]).toEqual([active.head.id, "current"]);
    }
  },
);

test("a reader catches up from any distance, and the folder stays small", () => {
  const active = load();
  const readers: RevisionLog[] = [];
  for (let revision = 1; revision <= 3 * snapshotEvery + 1; revision++) {
    readers.push(load());
    appendUntil(active, revision);
    expect(readdirSync(path).length).toBeLessThanOrEqual(2 * snapshotEvery);
  }
  for (const reader of readers) expect([reader.advance(), reader.head.id]).toEqual([true, active.head.id]);
});

test("a reader notices that revisions it has seen were lost, even after others took their place", () => {
  const reader = load();
  appendUntil(reader, 5);
  for (const name of ["4", "5"]) rmSync(join(path, name));
  expect(reader.advance()).toBe(false);
  appendUntil(load(), 9);
  expect(reader.advance()).toBe(false);
});

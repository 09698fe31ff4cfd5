import { expect, test } from "vitest";
import type { Entry } from "../../../src/library/entries.ts";
import { Judge, Row } from "./app-judge.ts";

function judgeOfOneValue() {
  const row = new Row("row-0", "tag");
  const judge = new Judge(
    [row],
    () => 0,
    () => "n1",
  );
  const value = judge.valueOf(row);
  return {
    violations: judge.violations,
    beginTouch: () => judge.changes([row], () => true),
    beginRead() {
      const start = judge.beginRead(row);
      return (version: string) =>
        judge.checkVersion(start, { value, version, isStale: false } as Entry<string>);
    },
  };
}

test("reports a version that changes without a write", () => {
  const { violations, beginRead } = judgeOfOneValue();
  beginRead()("1");
  beginRead()("2");
  expect(violations).toEqual(["version: row-0:0:1 had version 1, now 2"]);
});

test("accepts the old version from a slow read that began before a touch", () => {
  const { violations, beginRead, beginTouch } = judgeOfOneValue();
  const endSlowRead = beginRead();
  beginTouch()();
  beginRead()("2");
  endSlowRead("1");
  expect(violations).toEqual([]);
});

test("lets the version rise during a touch, but not fall", () => {
  const { violations, beginRead, beginTouch } = judgeOfOneValue();
  beginTouch();
  for (const version of ["1", "2", "1"]) beginRead()(version);
  expect(violations).toEqual(["version: the version of row-0 decreased from 2 to 1"]);
});

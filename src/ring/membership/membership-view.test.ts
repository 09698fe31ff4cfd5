import { beforeEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { deathRecordOf, encodeRecord } from "./member-record.ts";
import { MembershipView } from "./membership-view.ts";

const b1: Member = {
  id: "b",
  incarnation: "b1",
  host: "h",
  port: 1,
  http: "",
  zone: "",
  leaving: false,
  dead: "",
};

let view: MembershipView;
let revision: number;
let changes: number;

beforeEach(() => {
  revision = 0;
  changes = 0;
  view = new MembershipView({
    clientsChanged() {},
    runtime: new ManualRuntime(),
    log: silentLog,
    changed: () => void changes++,
  });
});

function see(incarnation: string, isDead = false): void {
  const member = { ...b1, incarnation };
  const record = isDead ? deathRecordOf(member) : { ...member, dead: false, beat: 1 };
  view.observe({ key: "b", value: encodeRecord(record), revision: ++revision });
}

function seeNothing(): void {
  view.observe({ key: "b", value: undefined, revision: ++revision });
}

test("a change of a member's metadata is reported, but a renewal isn't", () => {
  const about = { release: "1", protocols: [2, 3], level: 2 } as const;
  const say = (change: Partial<Member>, beat: number): void => {
    const record = { ...b1, ...change, dead: false, beat };
    view.observe({ key: "b", value: encodeRecord(record), revision: ++revision });
  };
  say({ about }, 1);
  expect(changes).toBe(1);
  say({ about }, 2);
  expect(changes).toBe(1);
  say({ about: { ...about, returns: true } }, 3);
  expect(changes).toBe(2);
});

test("clients aren't listed as members, and their changes are reported separately", () => {
  let clientChanges = 0;
  const clientsChanged = (): void => void clientChanges++;
  const changed = (): void => void changes++;
  view = new MembershipView({ runtime: new ManualRuntime(), log: silentLog, changed, clientsChanged });
  const job = { ...b1, id: "job", incarnation: "j1", dead: false, beat: 1, role: "client" } as const;
  see("b1");
  view.observe({ key: "job", value: encodeRecord(job), revision: ++revision });
  view.observe({ key: "job", value: encodeRecord({ ...job, beat: 2 }), revision: ++revision });
  expect([changes, clientChanges]).toEqual([1, 1]);
  expect([view.living(), view.reports(), view.clients()]).toMatchObject([
    [{ id: "b" }],
    [{ id: "b" }],
    [{ id: "job" }],
  ]);
  expect([...view.departed([])]).toEqual([]);
  view.observe({ key: "job", value: undefined, revision: ++revision });
  expect([changes, clientChanges, [...view.departed([])]]).toEqual([1, 2, ["j1"]]);
});

describe("hasEnded", () => {
  const isGone = (): boolean => view.isGone(b1);
  const hasEnded = (): boolean => view.hasEnded(b1);

  test("is false for a live incarnation and for one that was never seen", () => {
    expect([isGone(), hasEnded()]).toEqual([false, false]);
    see("b1");
    expect([isGone(), hasEnded()]).toEqual([false, false]);
  });

  test("is true for an incarnation that deleted its record or was replaced", () => {
    see("b1");
    seeNothing();
    expect([isGone(), hasEnded()]).toEqual([true, true]);
    see("b2");
    expect([isGone(), hasEnded()]).toEqual([true, true]);
  });

  test("is false after a death record, even a deleted one, until another incarnation replaces it", () => {
    see("b1");
    see("b1", true);
    expect([isGone(), hasEnded()]).toEqual([true, false]);
    seeNothing();
    expect([isGone(), hasEnded()]).toEqual([true, false]);
    seeNothing();
    expect([isGone(), hasEnded()]).toEqual([true, false]);
    see("b2");
    expect([isGone(), hasEnded()]).toEqual([true, true]);
  });
});

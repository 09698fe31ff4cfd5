import { beforeEach, expect, test } from "vitest";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import { Roster } from "./roster.ts";

const a1 = member("a", "a1");
const b1 = member("b", "b1");
const b2 = member("b", "b2");

/** The live members according to the member records. */
let living: Member[];
let gone: string[];
let ended: string[];
let roster: Roster;

beforeEach(() => {
  living = [];
  gone = [];
  ended = [];
  roster = new Roster({
    living: () => living,
    isGone: ({ incarnation }: PeerIdentity) => gone.includes(incarnation),
    hasEnded: ({ incarnation }: PeerIdentity) => ended.includes(incarnation),
  });
});

function member(id: string, incarnation: string, dead: Member["dead"] = ""): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead };
}

function mapOf(members: readonly Member[], restoredFrom = 0): PartitionMap {
  return { epoch: 1, members, assignments: [], writer: "", history: { id: "h", restoredFrom } };
}

test("lists the map's members first, in order and with their current records, then new members", () => {
  const moved = { ...a1, http: "h:8080" };
  living = [member("c", "c1"), b1, moved];
  expect(roster.expected(mapOf([a1, b1]))).toEqual([moved, b1, member("c", "c1")]);
});

test("a member that isn't known to be gone stays unchanged", () => {
  living = [b2];
  expect(roster.expected(mapOf([a1, b1]))).toEqual([a1, b1]);
});

test("a leaving member stays leaving despite a stale record", () => {
  living = [a1];
  const leaving = { ...a1, leaving: true };
  expect(roster.expected(mapOf([leaving]))).toEqual([leaving]);
});

test("a member declared dead is silent, and gone once a proof or its record shows that it has ended", () => {
  gone = ["a1", "b1"];
  const silent = [member("a", "a1", "silent"), member("b", "b1", "silent")];
  expect(roster.expected(mapOf([a1, b1]))).toEqual(silent);
  expect(roster.prove(a1)).toBe(true);
  expect(roster.prove(a1)).toBe(false);
  ended = ["b1"];
  const proven = [member("a", "a1", "gone"), member("b", "b1", "gone")];
  expect(roster.expected(mapOf([a1, b1]))).toEqual(proven);
  expect(roster.expected(mapOf(silent))).toEqual(proven);
});

test("a crash proof removes no member until its record is marked dead", () => {
  living = [a1];
  roster.prove(a1);
  expect(roster.expected(mapOf([a1]))).toEqual([a1]);
});

test("a new incarnation is listed only once the previous one is certainly gone", () => {
  living = [b2];
  const silent = member("b", "b1", "silent");
  expect(roster.expected(mapOf([silent]))).toEqual([silent]);
  gone = ["b1"];
  ended = ["b1"];
  expect(roster.expected(mapOf([silent]))).toEqual([member("b", "b1", "gone"), b2]);
});

test("a member that rejoins is listed after the existing members, whatever its former position", () => {
  const a2 = member("a", "a2");
  living = [a2, b1, member("c", "c1")];
  gone = ["a1"];
  const expected = [member("a", "a1", "silent"), b1, a2, member("c", "c1")];
  expect(roster.expected(mapOf([a1, b1]))).toEqual(expected);
});

test("a stale record doesn't revive a departed incarnation", () => {
  living = [a1, b1];
  roster.mapChanged(mapOf([a1]), mapOf([a1, b1]));
  expect(roster.expected(mapOf([a1]))).toEqual([a1]);
  living = [a1, b2];
  expect(roster.expected(mapOf([a1]))).toEqual([a1, b2]);
  roster.mapChanged(mapOf([a1, member("b", "b2", "silent")]), mapOf([a1, b2]));
  expect(roster.expected(mapOf([a1]))).toEqual([a1]);
});

test("a member missing from a map that was restored from an older one isn't treated as departed", () => {
  living = [a1, b1];
  roster.mapChanged(mapOf([a1], 1), mapOf([a1, b1]));
  expect(roster.expected(mapOf([a1], 1))).toEqual([a1, b1]);
});

import { expect, test } from "vitest";
import { member } from "../../../tests/support/ring/owner.ts";
import { emptyMap, type PartitionMap } from "../partition-map/partition-map.ts";
import type { MemberRecord, Reach } from "./member-record.ts";
import { ReachLists } from "./reach.ts";

const ids = Array.from({ length: 1_000 }, (_, i) => `node-${i}`);

function mapOf(members: readonly string[]): PartitionMap {
  return { ...emptyMap(1), epoch: 1, members: members.map((id) => member(id)) };
}

function listsOf(...maps: PartitionMap[]): ReachLists {
  const lists = new ReachLists();
  for (const map of maps) lists.follow(map);
  return lists;
}

const recordOf = (reported: object): MemberRecord => ({
  ...member("node-1"),
  ...reported,
  dead: false,
  beat: 1,
});
const most: Reach = { unreachable: ids.filter((_, i) => i % 3 !== 0), unknown: ids.slice(0, 9) };

test("a record lists a few unreachable members by id, and many as a bitmap", () => {
  const lists = listsOf(mapOf(ids));
  const few = { unreachable: ["node-7", "node-8"], unknown: ["node-9"] };
  expect(lists.encode(few)).toEqual(few);
  const reported = lists.encode(most);
  expect(JSON.stringify(reported).length).toBeLessThan(500);
  for (const reach of [few, most]) expect(lists.decode(recordOf(lists.encode(reach)))).toEqual(reach);
});

test("a bitmap is decoded with the member list that it was encoded with", () => {
  const reported = recordOf(listsOf(mapOf(ids)).encode(most));
  expect(listsOf(mapOf(ids), mapOf(ids.slice(5))).decode(reported)).toEqual(most);
  // Without that member list, no member counts as either unreachable or reached.
  expect(listsOf(mapOf(["a", "b"])).decode(reported)).toEqual({ unreachable: [], unknown: ["a", "b"] });
});

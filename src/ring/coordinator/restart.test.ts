import { expect, test } from "vitest";
import { nextIncarnation } from "../membership/incarnation.ts";
import { emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { tokenBaseAt } from "../partition-map/tokens.ts";
import { withRestartTokens } from "./restart.ts";

const wallMs = Date.UTC(2027, 0, 1);

function member(id: string, incarnation = id.repeat(16)): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "" };
}

function mapOf(epoch: number, members: Member[], ownershipEpoch: number): PartitionMap {
  const assignment = { ...emptyMap(1).assignments[0]!, owner: "a", replicas: ["b"], ownershipEpoch };
  return { ...emptyMap(1), epoch, members, assignments: [assignment] };
}

test("token epochs advance to the clock only when partitions are assigned while no running process holds one", () => {
  const [a, b, waiting] = [member("a"), member("b"), member("c")];
  const baseWith = (members: Member[], ownershipEpoch = 8) =>
    withRestartTokens(mapOf(8, members, ownershipEpoch), mapOf(7, [a, b, waiting], 1), wallMs).tokenBase;
  expect(baseWith([member("a", "d".repeat(16))])).toBe(tokenBaseAt(wallMs) - 7);
  expect(baseWith([{ ...a, dead: "silent" }, waiting])).toBe(tokenBaseAt(wallMs) - 7);
  expect(baseWith([waiting], 1)).toBeUndefined();
  expect(baseWith([b])).toBeUndefined();
  // A fenced member rejoins with its entries and their versions.
  expect(baseWith([member("a", nextIncarnation(a.incarnation))])).toBeUndefined();
});

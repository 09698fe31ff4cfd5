import { expect, test } from "vitest";
import { thisRelease } from "../../config/release.ts";
import { emptyMap, type PartitionMap } from "../partition-map/partition-map.ts";
import { decideStart, type StartFacts } from "./start.ts";

function map(epoch: number, { cluster = "ours", boot = "b1", owner = "a" } = {}): PartitionMap {
  const about = { ...thisRelease, disk: boot };
  return {
    epoch,
    writer: "",
    history: { id: cluster, restoredFrom: 0 },
    members: [
      { id: "a", incarnation: "1", host: "", port: 1, http: "", zone: "", leaving: false, dead: "", about },
    ],
    assignments: [{ ...emptyMap(1).assignments[0]!, owner, ownershipEpoch: epoch }],
  };
}

const saved = { boots: ["b0", "b1"], map: map(10) };
const ours = { cluster: "ours", replaces: "ours", epoch: 20 };
const theirs = { ...ours, cluster: "theirs" };

test.each<[string, Partial<StartFacts>, string, string?]>([
  ["no folder and an empty NATS", { saved: undefined }, "join"],
  ["an empty folder", { saved: { boots: [], map: undefined }, map: map(20) }, "join"],
  ["an empty NATS", {}, "restore"],
  ["a recovery of its cluster", { request: ours }, "restore"],
  ["a recovery of another cluster", { request: theirs }, "wait recovery-pending"],
  ["a recovery and no folder", { request: ours, saved: undefined }, "wait recovery-pending"],
  ["the same map", { map: map(10) }, "join"],
  ["a newer map in NATS", { map: map(20) }, "join"],
  ["another cluster in NATS", { map: map(20, { cluster: "theirs" }) }, "refuse other-cluster"],
  ["a cluster that replaced its own", { map: map(30, { cluster: "theirs" }), request: theirs }, "join"],
  ["an older map in NATS", { map: map(9, { boot: "b0" }) }, "wait nats-older", "refuse nats-older"],
  ["an old folder", { map: map(20, { boot: "b2" }) }, "wait folder-older", "refuse folder-older"],
  ["an old folder on which nothing depends", { map: map(20, { boot: "b2", owner: "b" }) }, "join"],
  ["an old folder during a recovery", { map: map(20, { boot: "b2" }), request: ours }, "join"],
  [
    "an old folder long after a recovery",
    { map: map(30, { boot: "b2" }), request: ours },
    "wait folder-older",
    "refuse folder-older",
  ],
])("the startup decision with %s", (_, facts, first, later = first) => {
  const decide = (hasWaited: boolean): string =>
    Object.values(
      decideStart({ node: "a", saved, map: undefined, request: undefined, hasWaited, ...facts }),
    ).join(" ");
  expect([decide(false), decide(true)]).toEqual([first, later]);
});

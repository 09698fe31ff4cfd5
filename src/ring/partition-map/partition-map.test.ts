import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { reconfigure } from "../ownership/reconfigure.ts";
import { plan } from "../placement/plan.ts";
import { decodeMap, encodeMap, parseMap } from "./map-wire.ts";
import {
  type Assignment,
  copiesOf,
  isAtRest,
  isDrained,
  isStable,
  lostPartitions,
  type Member,
  type PartitionMap,
  partners,
  underReplicated,
} from "./partition-map.ts";

const member = fc.record({
  id: fc.stringMatching(/^[A-Za-z0-9_-]{1,8}$/),
  incarnation: fc.string(),
  host: fc.string(),
  port: fc.nat(65_535),
  http: fc.string(),
  zone: fc.string(),
  leaving: fc.boolean(),
  dead: fc.constantFrom("" as const, "gone" as const, "silent" as const),
});

const map: fc.Arbitrary<PartitionMap> = fc
  .uniqueArray(member, { selector: (m: Member) => m.id, maxLength: 5 })
  .chain((members) => {
    const ids = members.map((m) => m.id);
    const number = fc.nat(2 ** 40);
    const assignment = fc.record({
      owner: fc.constantFrom("", ...ids),
      replicas: fc.subarray(ids),
      term: number,
      ownershipEpoch: number,
      came: fc.constantFrom("empty" as const, "handover" as const, "promotion" as const),
      wait: fc.boolean(),
      incoming: fc.constantFrom("", ...ids),
      wanted: fc.subarray(ids),
    });
    return fc.record({
      epoch: number,
      members: fc.constant(members),
      assignments: fc.array(assignment, { maxLength: 20 }),
      writer: fc.string(),
    });
  });

test("a map survives encoding and decoding unchanged", async () => {
  await fc.assert(
    fc.property(map, (written) => {
      expect(decodeMap(encodeMap(written))).toEqual(written);
    }),
  );
});

test("a delta from any base decodes to the same map as the full encoding", async () => {
  const pair = fc.tuple(map, map, fc.iterator(fc.boolean(), { minLength: Number.POSITIVE_INFINITY }));
  await fc.assert(
    fc.property(pair, ([base, other, chances]) => {
      const isKept = (): boolean => chances.next().value!;
      const members = [...base.members, ...other.members].filter(
        ({ id }, index, all) => isKept() && all.findLastIndex((one) => one.id === id) === index,
      );
      const assignments = base.assignments.map((assignment, partition) =>
        isKept() ? assignment : (other.assignments[partition] ?? assignment),
      );
      const next: PartitionMap = { ...other, members, assignments };
      const whole = decodeMap(encodeMap(next));
      expect(parseMap(encodeMap(next, base)).read(base, other)).toEqual(whole);
      expect(parseMap(encodeMap(next)).read(undefined, base)).toEqual(whole);
    }),
    { numRuns: 500 },
  );
});

test("fields added by a later release survive changes by owners and the planner", () => {
  const about = { release: "9.0.0", protocols: [2, 9] as const, level: 9, disk: "d1" };
  const address = { host: "h", port: 1, http: "", zone: "", leaving: false };
  const members = ["a", "b"].map((id) => ({
    id,
    incarnation: `${id}1`,
    ...address,
    dead: "",
    about,
    rank: 7,
  }));
  const wire = {
    ...{ epoch: 3, writer: "w", featureLevel: 2, members, disks: ["d1"] },
    rows: [[0, [], 1, 1, 0, 0, -1, [1], "", "kept", 5]],
  };
  const read = decodeMap(Buffer.from(JSON.stringify(wire)));
  const [a, b] = read.members as [Member, Member];
  const added = reconfigure(read, a, [{ partition: 0, since: 1, kind: "add", member: b }])!;
  const planned = plan(added, [a, { ...b, leaving: true }], { replicaCount: 0 })!;
  const written = JSON.parse(Buffer.from(encodeMap(planned)).toString());
  expect(written).toEqual({
    ...{ ...wire, epoch: 5, writer: "" },
    members: [members[0], { ...members[1], leaving: true }],
    rows: [[0, [1], 4, 1, 0, 0, -1, [], "", "kept", 5]],
  });
});

test("decoding an invalid map throws", () => {
  for (const text of ["", "null", "{}", '{"epoch":1}', '{"epoch":"1","members":[],"rows":[]}'])
    expect(() => decodeMap(Buffer.from(text)), text).toThrow();
});

describe("queries on a map", () => {
  const of = (...ids: string[]): Member[] =>
    ids.map((id) => {
      const dead = id.startsWith("dead") ? "gone" : "";
      return { id, incarnation: "1", host: "h", port: 1, http: "", zone: "", leaving: false, dead };
    });
  const members = of("a", "b", "c", "dead");
  const base: Assignment = {
    owner: "a",
    replicas: [],
    term: 1,
    ownershipEpoch: 1,
    came: "empty",
    wait: false,
    incoming: "",
    wanted: [],
  };
  const mapOf = (...assignments: Partial<Assignment>[]): PartitionMap => {
    return {
      epoch: 1,
      members,
      assignments: assignments.map((assignment) => ({ ...base, ...assignment })),
      writer: "",
    };
  };

  test.each<[Partial<Assignment>, { copies: number; stable: boolean; under: boolean; atRest: boolean }]>([
    [{}, { copies: 1, stable: true, under: false, atRest: true }],
    [
      { replicas: ["b"], wanted: ["b"] },
      { copies: 2, stable: true, under: false, atRest: true },
    ],
    [
      { replicas: ["c"], wanted: ["b"] },
      { copies: 2, stable: true, under: true, atRest: false },
    ],
    [
      { replicas: ["b", "c"], wanted: ["b"] },
      { copies: 3, stable: true, under: false, atRest: false },
    ],
    [
      { replicas: ["b", "dead"], wanted: ["b"] },
      { copies: 2, stable: true, under: false, atRest: false },
    ],
    [
      { replicas: ["b"], wanted: ["b"], incoming: "c" },
      { copies: 2, stable: false, under: false, atRest: false },
    ],
    [
      { owner: "dead", replicas: ["b"], wanted: ["b"] },
      { copies: 1, stable: false, under: true, atRest: false },
    ],
    [{ owner: "" }, { copies: 0, stable: false, under: true, atRest: false }],
  ])(
    "holder count, stability and replication status of %o",
    (assignment, { copies, stable, under, atRest }) => {
      const it = mapOf(assignment);
      expect(copiesOf(it)[0]).toBe(copies);
      expect(isStable(it)).toBe(stable);
      expect(underReplicated(it)).toEqual(under ? [0] : []);
      expect(isAtRest(it)).toBe(atRest);
    },
  );

  test("a member is drained if it is marked as leaving and no assignment names it", () => {
    const leaving = { ...mapOf({}), members: members.map((m) => ({ ...m, leaving: m.id === "b" })) };
    const b = members[1]!;
    expect(isDrained(leaving, b)).toBe(true);
    expect(isDrained(mapOf({}), b)).toBe(false);
    expect(isDrained(leaving, { ...b, incarnation: "2" })).toBe(false);
    for (const part of [{ owner: "b" }, { replicas: ["b"] }, { incoming: "b" }, { wanted: ["b"] }]) {
      expect(isDrained({ ...leaving, assignments: [{ ...base, ...part }] }, b)).toBe(false);
    }
  });

  test("partners are the members named in the same assignments", () => {
    const map = mapOf({ replicas: ["b"], wanted: ["c"] }, { owner: "b", incoming: "a" }, { owner: "d" });
    for (const id of ["b", "c"]) expect(partners(map, "a")).toContain(id);
    expect(partners(map, "a")).not.toContain("d");
  });

  test("a partition is lost if it had an owner and restarted without data", () => {
    const before = mapOf({}, {}, {}, { owner: "" }, {});
    const after = mapOf(
      { owner: "b", ownershipEpoch: 2 },
      { owner: "b", ownershipEpoch: 2, came: "promotion" },
      { owner: "b", ownershipEpoch: 2, came: "handover" },
      { owner: "b", ownershipEpoch: 2 },
      { term: 2, replicas: ["c"] },
    );
    expect(lostPartitions(after, before)).toEqual([0]);
  });
});

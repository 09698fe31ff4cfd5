import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { sameContent } from "../../../tests/support/ring/partition-maps.ts";
import { type Change, reconfigure } from "../ownership/reconfigure.ts";
import {
  type Assignment,
  emptyMap,
  isAtRest,
  type Member,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

function member(id: string, zone = ""): Member {
  return { id, incarnation: "1", host: "h", port: 1, http: "", zone, leaving: false, dead: "" };
}

const finalOwner = (assignment: Assignment): string =>
  assignment.incoming === "" ? assignment.owner : assignment.incoming;

/** One cluster event. `picks` chooses the affected members or partitions. */
type ClusterChange =
  | { kind: "join"; count: number; zone: number }
  | { kind: "leave" | "die" | "vanish" | "fallSilent" | "dieSomehow" | "prove" | "restart"; picks: number[] }
  | { kind: "ownersAct"; picks: number[] };

const picks = (max: number) => fc.array(fc.nat(1_000_000), { minLength: 1, maxLength: max });
const clusterChange: fc.Arbitrary<ClusterChange> = fc.oneof(
  fc.record({ kind: fc.constant("join" as const), count: fc.integer({ min: 1, max: 6 }), zone: fc.nat(3) }),
  fc.record({
    kind: fc.constantFrom(
      ...(["leave", "die", "vanish", "fallSilent", "dieSomehow", "prove", "restart"] as const),
    ),
    picks: picks(4),
  }),
  fc.record({ kind: fc.constant("ownersAct" as const), picks: picks(150) }),
  fc.record({ kind: fc.constant("ownersAct" as const), picks: picks(150) }),
);
/** Now and then, several things happen before the next plan. */
const history = fc.array(fc.record({ what: clusterChange, isPlanned: fc.integer({ min: 0, max: 3 }) }), {
  maxLength: 25,
});

interface World {
  map: PartitionMap;
  /** The living and the dead, in the order in which they joined. */
  members: Member[];
  born: number;
  readonly zones: boolean;
}

const at = <T>(from: readonly T[], pick: number): T | undefined => from[pick % Math.max(from.length, 1)];

/** The changes that the partition's owner could pass to `reconfigure` next. */
function possible(map: PartitionMap, partition: number): Change[] {
  const assignment = map.assignments[partition]!;
  const lives = (id: string): boolean => memberOf(map, id)?.dead === "";
  if (!lives(assignment.owner)) return [];
  const change = (kind: Change["kind"], id: string): Change => {
    return { partition, since: assignment.ownershipEpoch, kind, member: memberOf(map, id)! };
  };
  const changes: Change[] = [];
  const lacking = [...new Set([assignment.incoming, ...assignment.wanted])].filter(
    (id) => id !== "" && !holds(assignment, id),
  );
  for (const id of lacking) changes.push(change("add", id));
  const isFull = assignment.incoming === "" && lacking.length === 0;
  for (const id of assignment.replicas) {
    if (!lives(id) || (isFull && !assignment.wanted.includes(id))) changes.push(change("drop", id));
  }
  if (assignment.replicas.includes(assignment.incoming)) changes.push(change("hand", assignment.incoming));
  return changes;
}

const holds = (assignment: Assignment, id: string): boolean =>
  assignment.owner === id || assignment.replicas.includes(id);

function ownersAct(map: PartitionMap, chosen: readonly number[]): PartitionMap {
  let now = map;
  for (const pick of chosen) {
    const partition = pick % now.assignments.length;
    const change = at(possible(now, partition), pick >> 8);
    if (change === undefined) continue;
    const next = reconfigure(now, memberOf(now, now.assignments[partition]!.owner)!, [change]);
    expect(next).toBeDefined();
    now = next!;
  }
  return now;
}

/** Changes the membership, or lets owners apply planned changes in random order. */
function happen(world: World, what: ClusterChange): void {
  const { members: of } = world;
  if (what.kind === "join") {
    for (let i = 0; i < what.count && of.length < 20; i++) {
      of.push(member(`n${world.born++}`, world.zones && what.zone > 0 ? `z${what.zone}` : ""));
    }
    return;
  }
  if (what.kind === "ownersAct") {
    world.map = ownersAct(world.map, what.picks);
    return;
  }
  for (const pick of what.picks) {
    const isVictim = (m: Member): boolean =>
      what.kind === "prove" ? m.dead === "silent" : what.kind === "restart" || m.dead === "";
    const victim = at(of.filter(isVictim), pick);
    if (victim === undefined) return;
    const i = of.indexOf(victim);
    if (what.kind === "vanish") of.splice(i, 1);
    else if (what.kind === "leave") of[i] = { ...victim, leaving: true };
    else if (what.kind === "fallSilent") of[i] = { ...victim, dead: "silent" };
    else if (what.kind === "restart") {
      const isKept = (pick & 64) === 0;
      of.splice(i, isKept ? 0 : 1);
      if (isKept) of[of.indexOf(victim)] = { ...victim, dead: "gone" };
      for (const m of of.filter((m) => m.id === victim.id && m.dead === "")) of.splice(of.indexOf(m), 1);
      of.push({ ...victim, leaving: false, dead: "", incarnation: `r${world.born++}` });
    } else of[i] = { ...victim, dead: what.kind === "dieSomehow" && (pick & 64) === 0 ? "silent" : "gone" };
  }
}

/**
 * The minimum number of target changes that balance requires, computed independently of the planner. Every
 * partition without a valid target changes. Of the rest, each member may keep `floor`, and as many members as
 * the remainder allows `floor + 1`.
 */
function fewestChanges(valid: readonly (string | undefined)[], staying: readonly string[]): number {
  if (staying.length === 0) return 0;
  const counts = new Map(staying.map((id) => [id, 0]));
  for (const id of valid) if (id !== undefined) counts.set(id, counts.get(id)! + 1);
  const floor = Math.floor(valid.length / staying.length);
  const larger = valid.length % staying.length;
  let kept = 0;
  let above = 0;
  for (const count of counts.values()) {
    kept += Math.min(count, floor);
    if (count > floor) above++;
  }
  return valid.length - kept - Math.min(above, larger);
}

/** The states of the members passed to the planner, relative to the previous map. */
class View {
  readonly staying: readonly Member[];
  readonly living: readonly Member[];
  readonly #before: PartitionMap;
  readonly #of: readonly Member[];

  constructor(before: PartitionMap, of: readonly Member[]) {
    this.#before = before;
    this.#of = of;
    this.living = of.filter((m) => m.dead === "");
    this.staying = this.living.filter((m) => !m.leaving);
  }

  /** The current state of the incarnation that had this id in the previous map. */
  state(id: string): "living" | "gone" | "silent" {
    const was = memberOf(this.#before, id);
    if (was === undefined || this.isTaken(id)) return "gone";
    const now = this.#of.find((m) => m.id === id && m.incarnation === was.incarnation);
    if (now === undefined || now.dead === "gone" || was.dead === "gone") return "gone";
    return now.dead === "silent" ? "silent" : "living";
  }

  isTaken(id: string): boolean {
    const now = this.living.find((m) => m.id === id);
    return now !== undefined && now.incarnation !== memberOf(this.#before, id)?.incarnation;
  }

  lives(id: string): boolean {
    return this.state(id) === "living";
  }

  stays(id: string): boolean {
    return this.lives(id) && this.staying.some((m) => m.id === id);
  }
}

type Fate = "stays" | "promoted" | "empty" | "orphan" | "nothing";

/** Checks the assignment's owner and replicas, which normally only the owner changes. */
function checkOwner(old: Assignment, assignment: Assignment, view: View, epoch: number): Fate {
  const began = { term: epoch, ownershipEpoch: epoch };
  if (view.lives(old.owner)) {
    const replicas = old.replicas.filter((id) => !view.isTaken(id));
    const term = replicas.length < old.replicas.length ? epoch : old.term;
    const wait = old.wait || (term === epoch && replicas.length === 0);
    expect(assignment).toEqual({
      ...old,
      replicas,
      term,
      wait,
      incoming: assignment.incoming,
      wanted: assignment.wanted,
    });
    return "stays";
  }
  const heirs = old.replicas.filter((id) => view.lives(id));
  const ownerIsSilent = old.owner !== "" && view.state(old.owner) === "silent";
  if (old.owner !== "" && heirs.length > 0) {
    const wait = old.wait || ownerIsSilent;
    const replicas = heirs.filter((id) => id !== assignment.owner);
    expect(assignment).toMatchObject({ ...began, came: "promotion", wait, replicas });
    expect(heirs).toContain(assignment.owner);
    if (heirs.some((id) => view.stays(id))) expect(view.stays(assignment.owner)).toBe(true);
    if (heirs.includes(old.incoming) && view.stays(old.incoming)) expect(assignment.owner).toBe(old.incoming);
    return "promoted";
  }
  const areSilent = old.replicas.length > 0 && old.replicas.every((id) => view.state(id) === "silent");
  if (ownerIsSilent && areSilent) {
    expect(assignment).toEqual({ ...old, incoming: "", wanted: [] });
    return "orphan";
  }
  if (view.staying.length === 0 && old.owner === "") {
    expect(assignment).toEqual({ ...old, incoming: "", wanted: [] });
    return "nothing";
  }
  const wait = old.wait || (ownerIsSilent && old.replicas.length > 0);
  expect(assignment).toMatchObject({ ...began, came: "empty", wait, replicas: [], incoming: "" });
  if (view.staying.length === 0) expect(assignment.owner).toBe("");
  else expect(view.staying.some((m) => m.id === assignment.owner)).toBe(true);
  return view.staying.length === 0 ? "nothing" : "empty";
}

function checkMembers(after: PartitionMap, view: View, of: readonly Member[]): void {
  const named = new Set(
    after.assignments.flatMap((assignment) => [assignment.owner, ...assignment.replicas]),
  );
  named.delete("");
  expect(after.members.filter((m) => m.dead === "")).toEqual(view.living);
  for (const id of named) expect(memberOf(after, id), id).toBeDefined();
  for (const m of after.members) {
    if (m.dead === "") continue;
    expect(named.has(m.id), m.id).toBe(true);
    expect(m.dead).toBe(view.state(m.id));
  }
  const order = after.members.flatMap((m) => {
    const i = of.findIndex((x) => x.id === m.id && x.incarnation === m.incarnation);
    return i < 0 ? [] : [i];
  });
  expect(order).toEqual([...order].sort((a, b) => a - b));
}

function checkBalance(map: PartitionMap, view: View, assignments: readonly Assignment[]): void {
  if (view.staying.length === 0) return;
  const counts = new Map(view.staying.map((m) => [m.id, 0]));
  for (const assignment of assignments)
    counts.set(finalOwner(assignment), counts.get(finalOwner(assignment))! + 1);
  const loads = [...counts.values()];
  expect(Math.max(...loads) - Math.min(...loads), `epoch ${map.epoch}`).toBeLessThanOrEqual(1);
}

const zonesOf = (of: readonly Member[]): number => new Set(of.map((m) => m.zone || `${m.id}'s own`)).size;

function checkWanted(assignments: readonly Assignment[], view: View, replicaCount: number): void {
  const load = new Map(view.staying.map((m) => [m.id, 0]));
  for (const assignment of assignments) for (const id of assignment.wanted) load.set(id, load.get(id)! + 1);
  const byId = new Map(view.staying.map((m) => [m.id, m]));
  const eligibleFor = (owner: string): Member[] => {
    const { zone } = byId.get(owner)!;
    const others = view.staying.filter((m) => m.id !== owner);
    const elsewhere = others.filter((m) => zone === "" || m.zone !== zone);
    return elsewhere.length >= replicaCount ? elsewhere : others;
  };
  for (const assignment of assignments) {
    const owner = finalOwner(assignment);
    if (!byId.has(owner)) {
      expect(assignment.wanted).toEqual([]);
      continue;
    }
    const eligible = eligibleFor(owner);
    const size = Math.min(replicaCount, eligible.length);
    const wanted = assignment.wanted.map((id) => byId.get(id)!);
    expect(new Set(wanted).size).toBe(size);
    expect(wanted.every((m) => eligible.includes(m))).toBe(true);
    const spread = Math.min(size, zonesOf(eligible));
    expect(zonesOf(wanted)).toBeGreaterThanOrEqual(spread);
    // No member could move a replica to one that has two fewer.
    for (const from of wanted) {
      for (const to of eligible) {
        if (wanted.includes(to) || load.get(from.id)! - load.get(to.id)! < 2) continue;
        expect(zonesOf(wanted.map((m) => (m === from ? to : m)))).toBeLessThan(spread);
      }
    }
  }
  if (view.living.every((m) => m.zone === "") && view.staying.length > 0) {
    const loads = [...load.values()];
    expect(Math.max(...loads) - Math.min(...loads)).toBeLessThanOrEqual(1);
  }
}

function checkStep(before: PartitionMap, of: readonly Member[], replicaCount: number): PartitionMap {
  const after = plan(before, of, { replicaCount });
  expect(plan(before, of, { replicaCount })).toEqual(after);
  if (after === undefined) return before;
  expect(after.epoch).toBe(before.epoch + 1);
  expect(sameContent(before, after)).toBe(false);
  expect(plan(after, of, { replicaCount })).toBeUndefined();

  const view = new View(before, of);
  checkMembers(after, view, of);
  const valid: (string | undefined)[] = [];
  const counted: Assignment[] = [];
  let changes = 0;
  after.assignments.forEach((assignment, i) => {
    const old = before.assignments[i]!;
    const fate = checkOwner(old, assignment, view, after.epoch);
    expect(assignment.incoming === "" || view.staying.some((m) => m.id === assignment.incoming)).toBe(true);
    expect(assignment.incoming).not.toBe(assignment.owner === "" ? "-" : assignment.owner);
    if (fate === "nothing" || fate === "orphan") return;
    counted.push(assignment);
    const served = fate === "empty" ? "" : assignment.owner;
    const goesOn = fate === "stays" && view.stays(old.incoming);
    const target = goesOn ? old.incoming : view.stays(served) ? served : undefined;
    valid.push(target);
    if (finalOwner(assignment) !== target && view.staying.length > 0) changes++;
  });
  const ids = view.staying.map((m) => m.id);
  expect(changes).toBe(fewestChanges(valid, ids));
  checkBalance(after, view, counted);
  checkWanted(after.assignments, view, replicaCount);
  return after;
}

describe("over any history", () => {
  test.each([false, true])("the planner keeps its invariants and converges; zones: %s", async (zones) => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 40 }),
        fc.integer({ min: 0, max: 3 }),
        history,
        (partitions, replicaCount, steps) => {
          const world: World = { map: emptyMap(partitions), members: [], born: 0, zones };
          for (const { what, isPlanned } of steps) {
            const { map: old } = world;
            happen(world, what);
            if (isPlanned === 0) continue;
            world.map = checkStep(world.map, world.members.slice(), replicaCount);
            world.map.assignments.forEach((assignment, i) => {
              expect(
                assignment.term >= old.assignments[i]!.term &&
                  assignment.ownershipEpoch >= old.assignments[i]!.ownershipEpoch,
              ).toBe(true);
              expect(assignment.ownershipEpoch <= assignment.term && assignment.term <= world.map.epoch).toBe(
                true,
              );
            });
          }
          converge(world, replicaCount);
        },
      ),
      { numRuns: 80 },
    );
  });

  /** Once every death is proven and the owners have applied all planned changes, nothing is left to do. */
  function converge(world: World, replicaCount: number): void {
    const of = world.members.map((m): Member => (m.dead === "silent" ? { ...m, dead: "gone" } : m));
    world.map = checkStep(world.map, of, replicaCount);
    if (!of.some((m) => m.dead === "" && !m.leaving)) return;
    let { map } = world;
    for (let round = 0; round < 20; round++) {
      const before = map;
      for (const [partition] of map.assignments.entries()) map = ownersAct(map, [partition]);
      const planned = plan(map, of, { replicaCount });
      if (planned !== undefined) {
        // The owners' changes need no new targets, only the removal of dead members that no assignment names.
        expect(planned.assignments).toEqual(map.assignments);
        map = planned;
      }
      if (map === before) break;
    }
    expect(isAtRest(map)).toBe(true);
    const leaving = new Set(of.filter((m) => m.leaving && m.dead === "").map((m) => m.id));
    expect(
      map.assignments.some((assignment) =>
        [assignment.owner, ...assignment.replicas].some((id) => leaving.has(id)),
      ),
    ).toBe(false);
    expect(map.members.every((m) => m.dead === "")).toBe(true);
  }

  test("a single join or leave in a stable ring moves only that member's share", async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 200 }),
        fc.integer({ min: 1, max: 19 }),
        fc.nat(),
        (partitions, n, who) => {
          const moves = (map: PartitionMap): number =>
            map.assignments.filter((assignment) => assignment.incoming !== "").length;
          const of = Array.from({ length: n }, (_, i) => member(`n${i}`));
          const before = plan(emptyMap(partitions), of, { replicaCount: 1 })!;
          const joined = plan(before, [...of, member("new")], { replicaCount: 1 })!;
          expect(moves(joined)).toBe(Math.floor(partitions / (n + 1)));
          if (n === 1) return;
          const leaver = who % n;
          const left = of.map((m, i) => (i === leaver ? { ...m, leaving: true } : m));
          const owned = before.assignments.filter((assignment) => assignment.owner === `n${leaver}`).length;
          expect(moves(plan(before, left, { replicaCount: 1 })!)).toBe(owned);
        },
      ),
    );
  });

  test("a join or a death in a stable ring causes few replica syncs", async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 300 }),
        fc.integer({ min: 3, max: 19 }),
        fc.integer({ min: 1, max: 2 }),
        fc.nat(),
        (partitions, n, replicaCount, who) => {
          const of = Array.from({ length: n }, (_, i) => member(`n${i}`));
          const placed = plan(emptyMap(partitions), of, { replicaCount })!;
          const assignments = placed.assignments.map(
            (assignment): Assignment => ({ ...assignment, replicas: assignment.wanted }),
          );
          const before: PartitionMap = { ...placed, assignments };
          /** The number of replica syncs that the map requires. */
          const syncs = (map: PartitionMap): number =>
            map.assignments.reduce((sum, assignment) => {
              const aims = new Set([assignment.incoming, ...assignment.wanted].filter((id) => id !== ""));
              return sum + [...aims].filter((id) => !holds(assignment, id)).length;
            }, 0);
          // The new member's share as owner and replica, and as many again to replace replicas that become
          // owners.
          const copies = partitions * (replicaCount + 1);
          const share = Math.ceil(copies / (n + 1));
          expect(syncs(plan(before, [...of, member("new")], { replicaCount })!)).toBeLessThanOrEqual(
            2 * share + 2,
          );
          const dead = who % n;
          const lost = before.assignments.filter((assignment) => holds(assignment, `n${dead}`)).length;
          const survivors = of.filter((_, i) => i !== dead);
          expect(syncs(plan(before, survivors, { replicaCount })!)).toBeLessThanOrEqual(2 * lost + n);
        },
      ),
    );
  });
});

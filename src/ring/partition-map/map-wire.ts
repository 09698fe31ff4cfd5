/**
 * The map's encoding in the store, on disk and between nodes. It is JSON, so `nats kv get` can show it, and refers to
 * members by index, so 16,384 assignments fit in one NATS message.
 *
 * A map can be encoded as a delta from an earlier one, its *base*. Changing a few partitions then takes a few hundred
 * bytes, regardless of cluster size. Any map can be the base, because the delta doesn't depend on the maps in between.
 */
import { type Assignment, type Member, namedIn, type PartitionMap } from "./partition-map.ts";

const origins = ["empty", "handover", "promotion"] as const;
const deaths: readonly unknown[] = ["", "gone", "silent"] satisfies Member["dead"][];

type WireAssignment = [
  owner: number,
  backups: number[],
  term: number,
  ownershipEpoch: number,
  came: number,
  wait: number,
  incoming: number,
  wanted: number[],
  /** The summary, which is empty if there is none, and the fields of later releases. */
  ...optional: unknown[],
];
const wireAssignmentLength = 9;

/** Identifies a published map. No two have the same `writer`. */
export type MapName = Pick<PartitionMap, "epoch" | "writer">;

export function sameName(a: MapName, b: MapName): boolean {
  return a.epoch === b.epoch && a.writer === b.writer;
}

interface WireMap extends Omit<PartitionMap, "assignments" | "members" | "later"> {
  /** In a delta, `[from, count]` stands for a range of the base's members. */
  readonly members: readonly (Member | readonly [from: number, count: number])[];
  /** A delta has only the changed assignments, each prefixed with its partition number. */
  readonly rows: readonly (WireAssignment | readonly [partition: number, ...WireAssignment])[];
  /** Absent in a full map. */
  readonly base?: BaseName;
}

/** `revision` is the base's revision in the store, if the writer knew it. */
export interface BaseName extends MapName {
  readonly revision?: number;
}

export function encodeMap(map: PartitionMap, base?: PartitionMap, baseRevision?: number): Uint8Array {
  const { later, members, assignments, ...known } = map;
  const indexes = new Map(members.map(({ id }, index) => [id, index]));
  const at = (id: string): number => indexes.get(id) ?? -1;
  const wireAssignment = (assignment: Assignment): WireAssignment => [
    at(assignment.owner),
    assignment.replicas.map(at),
    assignment.term,
    assignment.ownershipEpoch,
    origins.indexOf(assignment.came),
    assignment.wait ? 1 : 0,
    at(assignment.incoming),
    assignment.wanted.map(at),
    ...(assignment.summary || assignment.later ? [assignment.summary ?? ""] : []),
    ...(assignment.later ?? []),
  ];
  if (base === undefined) {
    const wire: WireMap = { ...known, members, rows: assignments.map(wireAssignment) };
    return Buffer.from(JSON.stringify({ ...later, ...wire }));
  }
  const gone = base.members.filter(({ id }) => !indexes.has(id));
  const differs = (assignment: Assignment, partition: number): boolean =>
    !sameAssignment(assignment, base.assignments[partition]!) ||
    gone.some(({ id }) => namedIn(assignment, id));
  const wire: WireMap = {
    ...known,
    base: {
      epoch: base.epoch,
      writer: base.writer,
      ...(baseRevision !== undefined && { revision: baseRevision }),
    },
    members: runsOf(members, base.members),
    rows: assignments.flatMap((assignment, partition) =>
      differs(assignment, partition) ? [[partition, ...wireAssignment(assignment)] as const] : [],
    ),
  };
  return Buffer.from(JSON.stringify({ ...later, ...wire }));
}

function runsOf(members: readonly Member[], base: readonly Member[]): WireMap["members"] {
  const runs: (Member | [from: number, count: number])[] = [];
  const positions = new Map(base.map(({ incarnation }, index) => [incarnation, index]));
  for (const member of members) {
    const position = positions.get(member.incarnation) ?? -1;
    const last = runs.at(-1);
    if (position < 0 || !sameMember(member, base[position]!)) runs.push(member);
    else if (Array.isArray(last) && last[0] + last[1] === position) last[1]++;
    else runs.push([position, 1]);
  }
  return runs;
}

/** Validates the member fields of a value that was read from the store. */
export function isPeerLike(value: unknown): value is Omit<Member, "dead"> {
  if (typeof value !== "object" || value === null) return false;
  const { id, incarnation, host, port, http, redisCluster = "", zone, leaving } = value as Partial<Member>;
  const texts = [id, incarnation, host, http, redisCluster, zone];
  return (
    texts.every((text) => typeof text === "string") &&
    id !== "" &&
    Number.isInteger(port) &&
    typeof leaving === "boolean"
  );
}

/** Throws unless the bytes are a full map, as {@link encodeMap} writes it. */
export function decodeMap(bytes: Uint8Array): PartitionMap {
  const { base, read } = parseMap(bytes);
  if (base !== undefined) throw new Error("it is an incomplete partition map");
  return read();
}

/**
 * Parses a full map or a delta. `read` completes the decoding, and needs the map that `base` names, if any.
 * It reuses the unchanged assignments and members of `known`, so that changes can be found by identity
 * comparison. Both steps throw if the bytes are invalid.
 */
export function parseMap(bytes: Uint8Array): {
  readonly base: BaseName | undefined;
  readonly read: (base?: PartitionMap, known?: PartitionMap) => PartitionMap;
} {
  const wire = JSON.parse(Buffer.from(bytes).toString("utf8")) as WireMap;
  const { base } = wire;
  if (!Number.isSafeInteger(wire.epoch) || !Array.isArray(wire.members) || !Array.isArray(wire.rows)) {
    throw new Error("it isn't a partition map");
  }
  return { base, read: (found, known) => mapFrom(wire, found, known) };
}

function mapFrom(
  wire: WireMap,
  found: PartitionMap | undefined,
  known: PartitionMap | undefined,
): PartitionMap {
  const {
    epoch,
    writer,
    history,
    featureLevel,
    overrides,
    tokenBase,
    members: named,
    rows: listed,
    base,
    ...later
  } = wire;
  const before = new Map(known?.members.map((member) => [member.incarnation, member]));
  const members = named.flatMap((one): readonly Member[] => {
    if (Array.isArray(one)) return found!.members.slice(one[0], one[0] + one[1]);
    const member = one as Member;
    if (!isPeerLike(member) || !deaths.includes(member.dead)) throw new Error("it isn't a partition map");
    const was = before.get(member.incarnation);
    return [was !== undefined && sameMember(member, was) ? was : member];
  });
  const id = (index: number): string => (index < 0 ? "" : members[index]!.id);
  const assignments = base === undefined ? [] : found!.assignments.slice();
  for (const one of listed) {
    const partition = base === undefined ? assignments.length : (one[0] as number);
    const assignment = assignmentFrom((base === undefined ? one : one.slice(1)) as WireAssignment, id);
    const was = known?.assignments[partition];
    assignments[partition] = was !== undefined && sameAssignment(assignment, was) ? was : assignment;
  }
  return {
    epoch,
    writer,
    members,
    assignments,
    ...(history !== undefined && { history }),
    ...(featureLevel !== undefined && { featureLevel }),
    ...(overrides !== undefined && { overrides }),
    ...(tokenBase !== undefined && { tokenBase }),
    ...(Object.keys(later).length > 0 && { later }),
  };
}

function assignmentFrom(wireAssignment: WireAssignment, id: (index: number) => string): Assignment {
  const [owner, replicas, term, ownershipEpoch, came, wait, incoming, wanted, summary] = wireAssignment;
  const origin = origins[came];
  if (origin === undefined || !Number.isSafeInteger(term) || !Number.isSafeInteger(ownershipEpoch)) {
    throw new Error("it has an invalid assignment");
  }
  return {
    owner: id(owner),
    replicas: replicas.map(id),
    term,
    ownershipEpoch,
    came: origin,
    wait: wait === 1,
    incoming: id(incoming),
    wanted: wanted.map(id),
    ...(typeof summary === "string" && summary !== "" && { summary }),
    ...(wireAssignment.length > wireAssignmentLength && {
      later: wireAssignment.slice(wireAssignmentLength),
    }),
  };
}

function sameMember(a: Member, b: Member): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

function sameAssignment(a: Assignment, b: Assignment): boolean {
  return (
    a === b ||
    (a.owner === b.owner &&
      a.term === b.term &&
      a.ownershipEpoch === b.ownershipEpoch &&
      a.came === b.came &&
      a.wait === b.wait &&
      a.summary === b.summary &&
      a.incoming === b.incoming &&
      sameIds(a.replicas, b.replicas) &&
      sameIds(a.wanted, b.wanted) &&
      (a.later === b.later || JSON.stringify(a.later) === JSON.stringify(b.later)))
  );
}

function sameIds(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((id, index) => id === b[index]);
}

/**
 * The map's encoding in the store, on disk and between nodes. It is JSON, so `nats kv get` can show it, and
 * refers to members by index, so 16,384 assignments fit in one NATS message.
 *
 * A map can be encoded as a delta from an earlier one, its *base*. Changing a few partitions then takes a few
 * hundred bytes, regardless of cluster size. Any map can be the base, because the delta doesn't depend on the
 * maps in between.
 */
import { type Member, namedIn, type Row, redisAddressOf, type Table } from "./partition-map.ts";

const comings = ["empty", "handover", "promotion"] as const;
const deaths: readonly unknown[] = ["", "gone", "silent"] satisfies Member["dead"][];

type WireRow = [
  owner: number,
  backups: number[],
  term: number,
  since: number,
  came: number,
  wait: number,
  incoming: number,
  wanted: number[],
  ...later: unknown[],
];
const wireRowLength = 8;

/** Identifies a published map. No two have the same `writer`. */
export type TableName = Pick<Table, "epoch" | "writer">;

export function sameName(a: TableName, b: TableName): boolean {
  return a.epoch === b.epoch && a.writer === b.writer;
}

interface WireTable extends Omit<Table, "rows" | "members" | "later"> {
  /** In a delta, `[from, count]` stands for a range of the base's members. */
  readonly members: readonly (Member | readonly [from: number, count: number])[];
  /** A delta has only the changed assignments, each prefixed with its partition number. */
  readonly rows: readonly (WireRow | readonly [partition: number, ...WireRow])[];
  /** Absent in a full map. */
  readonly base?: BaseName;
}

/** `revision` is the base's revision in the store, if the writer knew it. */
export interface BaseName extends TableName {
  readonly revision?: number;
}

export function encodeTable(table: Table, base?: Table, baseRevision?: number): Uint8Array {
  const { later, members, rows, ...known } = table;
  const indexes = new Map(members.map(({ id }, index) => [id, index]));
  const at = (id: string): number => indexes.get(id) ?? -1;
  const wireRow = (row: Row): WireRow => [
    at(row.owner),
    row.backups.map(at),
    row.term,
    row.since,
    comings.indexOf(row.came),
    row.wait ? 1 : 0,
    at(row.incoming),
    row.wanted.map(at),
    ...(row.later ?? []),
  ];
  if (base === undefined) {
    const wire: WireTable = { ...known, members, rows: rows.map(wireRow) };
    return Buffer.from(JSON.stringify({ ...later, ...wire }));
  }
  const gone = base.members.filter(({ id }) => !indexes.has(id));
  const differs = (row: Row, partition: number): boolean =>
    !sameRow(row, base.rows[partition]!) || gone.some(({ id }) => namedIn(row, id));
  const wire: WireTable = {
    ...known,
    base: {
      epoch: base.epoch,
      writer: base.writer,
      ...(baseRevision !== undefined && { revision: baseRevision }),
    },
    members: runsOf(members, base.members),
    rows: rows.flatMap((row, partition) =>
      differs(row, partition) ? [[partition, ...wireRow(row)] as const] : [],
    ),
  };
  return Buffer.from(JSON.stringify({ ...later, ...wire }));
}

function runsOf(members: readonly Member[], base: readonly Member[]): WireTable["members"] {
  const runs: (Member | [from: number, count: number])[] = [];
  const places = new Map(base.map(({ incarnation }, index) => [incarnation, index]));
  for (const member of members) {
    const place = places.get(member.incarnation) ?? -1;
    const last = runs.at(-1);
    if (place < 0 || !sameMember(member, base[place]!)) runs.push(member);
    else if (Array.isArray(last) && last[0] + last[1] === place) last[1]++;
    else runs.push([place, 1]);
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

/** Throws unless the bytes are a full map, as {@link encodeTable} writes it. */
export function decodeTable(bytes: Uint8Array): Table {
  const { base, read } = parseTable(bytes);
  if (base !== undefined) throw new Error("it is an incomplete partition map");
  return read();
}

/**
 * Parses a full map or a delta. `read` completes the decoding, and needs the map that `base` names, if any.
 * It reuses the unchanged assignments and members of `known`, so that changes can be found by identity
 * comparison. Both steps throw if the bytes are invalid.
 */
export function parseTable(bytes: Uint8Array): {
  readonly base: BaseName | undefined;
  readonly read: (base?: Table, known?: Table) => Table;
} {
  const wire = JSON.parse(Buffer.from(bytes).toString("utf8")) as WireTable;
  const { base } = wire;
  if (!Number.isSafeInteger(wire.epoch) || !Array.isArray(wire.members) || !Array.isArray(wire.rows)) {
    throw new Error("it isn't a partition map");
  }
  return { base, read: (found, known) => tableFrom(wire, found, known) };
}

function tableFrom(wire: WireTable, found: Table | undefined, known: Table | undefined): Table {
  const {
    epoch,
    writer,
    history,
    featureLevel,
    overrides,
    members: named,
    rows: listed,
    base,
    ...later
  } = wire;
  const before = new Map(known?.members.map((member) => [member.incarnation, member]));
  const members = named.flatMap((one): readonly Member[] => {
    if (Array.isArray(one)) return found!.members.slice(one[0], one[0] + one[1]);
    const member = { ...(one as Member), ...redisAddressOf(one as Member) };
    if (!isPeerLike(member) || !deaths.includes(member.dead)) throw new Error("it isn't a partition map");
    const was = before.get(member.incarnation);
    return [was !== undefined && sameMember(member, was) ? was : member];
  });
  const id = (index: number): string => (index < 0 ? "" : members[index]!.id);
  const rows = base === undefined ? [] : found!.rows.slice();
  for (const one of listed) {
    const partition = base === undefined ? rows.length : (one[0] as number);
    const row = rowFrom((base === undefined ? one : one.slice(1)) as WireRow, id);
    const was = known?.rows[partition];
    rows[partition] = was !== undefined && sameRow(row, was) ? was : row;
  }
  return {
    epoch,
    writer,
    members,
    rows,
    ...(history !== undefined && { history }),
    ...(featureLevel !== undefined && { featureLevel }),
    ...(overrides !== undefined && { overrides }),
    ...(Object.keys(later).length > 0 && { later }),
  };
}

function rowFrom(wireRow: WireRow, id: (index: number) => string): Row {
  const [owner, backups, term, since, came, wait, incoming, wanted] = wireRow;
  const coming = comings[came];
  if (coming === undefined || !Number.isSafeInteger(term) || !Number.isSafeInteger(since)) {
    throw new Error("it has an invalid assignment");
  }
  return {
    owner: id(owner),
    backups: backups.map(id),
    term,
    since,
    came: coming,
    wait: wait === 1,
    incoming: id(incoming),
    wanted: wanted.map(id),
    ...(wireRow.length > wireRowLength && { later: wireRow.slice(wireRowLength) }),
  };
}

function sameMember(a: Member, b: Member): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

function sameRow(a: Row, b: Row): boolean {
  return (
    a === b ||
    (a.owner === b.owner &&
      a.term === b.term &&
      a.since === b.since &&
      a.came === b.came &&
      a.wait === b.wait &&
      a.incoming === b.incoming &&
      sameIds(a.backups, b.backups) &&
      sameIds(a.wanted, b.wanted) &&
      (a.later === b.later || JSON.stringify(a.later) === JSON.stringify(b.later)))
  );
}

function sameIds(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((id, index) => id === b[index]);
}

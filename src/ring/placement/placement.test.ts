import { expect, onTestFinished, test } from "vitest";
import { Embedded, joinRing } from "../index.ts";
import { emptyTable, type Member, type Row, type Table } from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

/** One member per letter, which is its host and the start of its id. */
function membersOn(hosts: string): Member[] {
  const rest = { incarnation: "1", http: "", zone: "", leaving: false, dead: "" } as const;
  return [...hosts].map((host, i) => ({ ...rest, id: `${host}${i}`, host, port: i }));
}

const holdersOf = (row: Row): string[] => [row.incoming || row.owner, ...row.wanted];
const machinesOf = (row: Row): number => new Set(holdersOf(row).map((id) => id[0])).size;

function imbalanceOf({ members, rows }: Table): number {
  const counts = members.map(({ id }) => rows.filter(({ wanted }) => wanted.includes(id)).length);
  return Math.max(...counts) - Math.min(...counts);
}

test.each([1, 2, 3])(
  "%i replicas are all placed, on as many machines as possible, after every join",
  (backups) => {
    const grow = (hosts: string, before: Table): void => {
      const members = membersOn(hosts);
      const table = plan(before, members, { backups })!;
      for (const row of table.rows) {
        expect(new Set(holdersOf(row)).size, hosts).toBe(Math.min(backups + 1, hosts.length));
        expect(machinesOf(row), hosts).toBe(Math.min(backups + 1, new Set(hosts).size));
      }
      expect(plan(table, members, { backups }), hosts).toBeUndefined();
      if (hosts.length < 6) for (const host of "abc") grow(hosts + host, table);
    };
    grow("a", emptyTable(12));
  },
);

test.each(["aaaa", "aabb", "aaaabbbb", "aabbcc"])(
  "replicas are balanced across the equally sized machines %s",
  (hosts) => {
    for (const backups of [1, 2, 3]) {
      expect(imbalanceOf(plan(emptyTable(48), membersOn(hosts), { backups })!)).toBeLessThanOrEqual(1);
    }
  },
);

test("a reachable member on the owner's machine is preferred to an unreachable one elsewhere", () => {
  const separated = new Map([["a0", new Set(["b2"])]]);
  const { rows } = plan(emptyTable(3), membersOn("aab"), { backups: 1, separated })!;
  expect(rows.find(({ owner }) => owner === "a0")!.wanted).toEqual(["a1"]);
});

test("the option machine overrides the advertised address", async () => {
  const nats = new Embedded();
  for (const node of ["a0", "a1", "b2", "b3"]) {
    const ring = await joinRing({ nats, node, machine: node[0]!, partitions: 16 });
    onTestFinished(() => ring.stop());
    expect(new Set(ring.table.rows.map(machinesOf))).toEqual(new Set([node < "b" ? 1 : 2]));
  }
  await expect(joinRing({ nats, machine: "a b" })).rejects.toMatchObject({ code: "OPTION_INVALID" });
});

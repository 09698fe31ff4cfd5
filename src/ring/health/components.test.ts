import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { mainComponent, type Reachability, separations } from "./components.ts";

/** `members("a", "b:a")`: b can't reach a. */
function members(...specs: string[]): Reachability[] {
  return specs.map((spec) => {
    const [id, cut] = spec.split(":");
    return { id: id!, unreachable: cut === undefined ? [] : cut.split(",") };
  });
}

const main = (...specs: string[]): string[] => [...mainComponent(members(...specs))].sort();

describe("the main component", () => {
  test("contains all members when no link is cut, and is empty without members", () => {
    expect(main("a", "b", "c")).toEqual(["a", "b", "c"]);
    expect(main("a")).toEqual(["a"]);
    expect(main()).toEqual([]);
  });

  test("excludes an unreachable member, whichever side reports the cut", () => {
    expect(main("a:b,c", "b", "c")).toEqual(["b", "c"]);
    expect(main("a", "b:a", "c:a")).toEqual(["b", "c"]);
    expect(main("a:b", "b", "c:a")).toEqual(["b", "c"]);
  });

  test("isn't split by one cut between two that reach each other through a third", () => {
    expect(main("a", "b:c", "c:b")).toEqual(["a", "b", "c"]);
  });

  test("is the one with the first member when two have the same size", () => {
    expect(main("a:b", "b:a")).toEqual(["a"]);
    expect(main("b:a", "a:b")).toEqual(["b"]);
    expect(main("c:a,b", "a:d", "b:d", "d:a,b")).toEqual(["c", "d"]);
  });

  test("counts leaving members only to break ties", () => {
    const [a, b, c] = members("a:b,c", "b:a", "c:a") as [Reachability, Reachability, Reachability];
    expect([...mainComponent([b, { ...c, leaving: true }, a])]).toEqual(["b", "c"]);
    expect([...mainComponent([{ ...b, leaving: true }, { ...c, leaving: true }, a])]).toEqual(["a"]);
    expect([...mainComponent([a, b, { ...c, leaving: true }])]).toEqual(["b", "c"]);
  });

  test("is the one that holds the most partitions, even if another has more members", () => {
    const torn = members("a:b,c", "b:a", "c:a");
    const alone = { owner: "a", replicas: [] };
    const both = { owner: "b", replicas: ["a"] };
    expect([...mainComponent(torn, [alone, both])]).toEqual(["a"]);
    expect([...mainComponent(torn, [both, both])]).toEqual(["b", "c"]);
    expect([...mainComponent(torn, [alone, { owner: "c", replicas: ["b"] }])]).toEqual(["b", "c"]);
    expect([...mainComponent(torn, [alone, alone, { owner: "c", replicas: ["b"] }])]).toEqual(["a"]);
  });

  test("doesn't count partitions assigned to a newcomer's id", () => {
    const [a, b] = members("a:b", "b:a") as [Reachability, Reachability];
    expect([...mainComponent([b, { ...a, isNewcomer: true }], [{ owner: "a", replicas: [] }])]).toEqual([
      "b",
    ]);
  });

  test("is the larger of two components, regardless of order", () => {
    expect(main("a:b,c", "b", "c")).toEqual(["b", "c"]);
  });

  test("ignores unreachable ids that aren't members", () => {
    expect(main("a:x,y", "b:x")).toEqual(["a", "b"]);
  });
});

const ids = ["a", "b", "c", "d", "e", "f", "g"];
const anyMembers = fc
  .shuffledSubarray(ids, { minLength: 1 })
  .chain((present) =>
    fc.tuple(
      ...present.map((id) =>
        fc
          .subarray(ids.filter((other) => other !== id))
          .map((unreachable): Reachability => ({ id, unreachable })),
      ),
    ),
  );

function reachableFrom(start: string, given: readonly Reachability[]): Set<string> {
  const reached = new Set([start]);
  for (let grew = true; grew;) {
    grew = false;
    for (const a of given) {
      for (const b of given) {
        const cut = a.unreachable.includes(b.id) || b.unreachable.includes(a.id);
        if (cut || !reached.has(a.id) || reached.has(b.id)) continue;
        reached.add(b.id);
        grew = true;
      }
    }
  }
  return reached;
}

describe("for any members and cuts", () => {
  test("the main component is connected, complete and the first of the largest", async () => {
    await fc.assert(
      fc.property(anyMembers, (given) => {
        const component = mainComponent(given);
        const all = given.map(({ id }) => reachableFrom(id, given));
        const largest = Math.max(...all.map((other) => other.size));
        const first = all.find((other) => other.size === largest);
        expect([...component].sort()).toEqual([...first!].sort());
      }),
    );
  });

  test("it doesn't matter which side reports a cut", async () => {
    await fc.assert(
      fc.property(anyMembers, (given) => {
        const reported = given.map(({ id, unreachable }) => ({
          id,
          unreachable: [
            ...unreachable,
            ...given.filter((other) => other.unreachable.includes(id)).map((other) => other.id),
          ],
        }));
        expect(mainComponent(reported)).toEqual(mainComponent(given));
      }),
    );
  });

  test("one more cut between two that stay connected without it changes nothing", async () => {
    await fc.assert(
      fc.property(anyMembers, fc.nat(), fc.nat(), (given, i, j) => {
        const a = given[i % given.length]!;
        const b = given[j % given.length]!;
        fc.pre(a.id !== b.id);
        const cut = given.map((member) =>
          member === a ? { id: a.id, unreachable: [...a.unreachable, b.id] } : member,
        );
        fc.pre(reachableFrom(a.id, cut).has(b.id));
        expect([...mainComponent(cut)].sort()).toEqual([...mainComponent(given)].sort());
      }),
    );
  });
});

describe("separations", () => {
  const separated = (...specs: string[]): Record<string, string[]> =>
    Object.fromEntries([...separations(members(...specs))].map(([id, others]) => [id, [...others]]));

  test("require that both members report the cut and reach a third", () => {
    expect(separated("a:b", "b:a", "c")).toEqual({ a: ["b"], b: ["a"] });
    expect(separated("a:b", "b:a")).toEqual({});
  });

  test("exclude a hung member and one that is cut off from all others", () => {
    expect(separated("a:b", "b", "c:b")).toEqual({});
    expect(separated("a:b", "b:a,c", "c:b")).toEqual({});
  });
});

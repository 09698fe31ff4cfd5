import { expect, test } from "vitest";
import { Namespaces, namespacesMax, otherNamespaces } from "./namespaces.ts";

test("namespaces are counted individually up to the limit, and together beyond it, except for the built-in ones", () => {
  const namespaces = new Namespaces();
  for (let i = 0; i < 3 * namespacesMax; i++) namespaces.of(`tenant ${i}`).read(undefined);
  namespaces.of("x".repeat(1_000)).read(1);
  namespaces.builtIn("").read(1);
  namespaces.builtIn("session").read(1);
  const read = namespaces.read().namespaces;
  expect(read).toHaveLength(namespacesMax + 3);
  expect([read[1], ...read.slice(-3)]).toMatchObject([
    { namespace: "tenant 1", hits: 0, misses: 1 },
    { namespace: otherNamespaces, hits: 1, misses: 2 * namespacesMax },
    { namespace: "", hits: 1, misses: 0 },
    { namespace: "session", hits: 1, misses: 0 },
  ]);
});

test("the labels of built-in namespaces and of rate limits are bounded too", () => {
  const namespaces = new Namespaces();
  for (let i = 0; i < 3 * namespacesMax; i++) {
    namespaces.builtIn(`sessions ${i}`).read(1);
    namespaces.limit(`plan ${i}`).add(false);
  }
  const { namespaces: read, limits } = namespaces.read();
  expect([read.length, limits.length]).toEqual([namespacesMax + 1, namespacesMax + 1]);
  expect(limits.at(-1)).toEqual({ name: otherNamespaces, allowed: 0, denied: 2 * namespacesMax });
});

test("a namespace that was never read isn't reported", () => {
  const namespaces = new Namespaces();
  namespaces.of("idle");
  expect(namespaces.read().namespaces).toEqual([]);
});

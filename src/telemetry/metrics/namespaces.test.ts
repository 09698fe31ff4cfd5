import { expect, test } from "vitest";
import { Namespaces, namespacesMax, otherNamespaces } from "./namespaces.ts";

test("namespaces are counted individually up to the limit, and together beyond it", () => {
  const namespaces = new Namespaces();
  namespaces.of("").read(1);
  for (let i = 0; i < 3 * namespacesMax; i++) namespaces.of(`tenant ${i}`).read(undefined);
  namespaces.of("x".repeat(1_000)).read(1);
  const read = namespaces.read();
  expect(read).toHaveLength(namespacesMax + 1);
  expect([read[0], read[2], read.at(-1)]).toMatchObject([
    { namespace: "", hits: 1, misses: 0 },
    { namespace: "tenant 1", hits: 0, misses: 1 },
    { namespace: otherNamespaces, hits: 1, misses: 2 * namespacesMax + 1 },
  ]);
});

test("a namespace that was never read isn't reported", () => {
  const namespaces = new Namespaces();
  namespaces.of("idle");
  expect(namespaces.read()).toEqual([]);
});

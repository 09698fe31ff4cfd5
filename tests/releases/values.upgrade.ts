/** Typed values and memoized results in a cluster that has a process of the last release. */
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { digestOf } from "../../src/library/encoding/argument-digest.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { temporaryFolder } from "./compatibility/stored-cluster.ts";
import { folderOf, lastRelease, prebuild } from "./releases.ts";

prebuild(lastRelease.commit);

async function startBoth(): Promise<readonly [SharedProcess, SharedProcess]> {
  const coordination = temporaryFolder();
  const start = async (folder?: string): Promise<SharedProcess> => {
    const child = new SharedProcess({ coordination, partitions: 4 }, undefined, folder);
    onTestFinished(async () => void (await child.kill()));
    return await child.ready();
  };
  return [await start(folderOf(lastRelease.commit)), await start()];
}

test("the last release reads the new types as it stored them itself, and never the fields that toJSON hides", async () => {
  const [old, current] = await startBoth();
  const write = (options: string) => `
    class User { name = "Alice"; at = new Date(5); }
    class Account { hash = "secret"; toJSON() { return {}; } }
    const rows = cache.namespace("rows", ${options});
    const until = Temporal.Instant.fromEpochMilliseconds(0);
    await rows.set("row", [until, 1n, new URL("a:b"), new User(), Object.groupBy([new Set([1])], () => "a"), 2n]);
    await rows.set("account", new Account());`;
  const read = `return process.getBuiltinModule("util").inspect(await cache.get("rows:row"), { depth: 9 })`;
  await old.run(write("{}"));
  const before = await old.run(read);
  expect(await current.run(read)).toBe(before);
  await current.run(write("{ classes: { User, Account } }"));
  expect(await old.run(read)).toBe(before);
  expect(await old.run(`return cache.get("rows:account").catch((error) => error.code)`)).toBe(
    "VALUE_UNDECODABLE",
  );
});

test("either release invalidates the other's memoized results, whatever the order of their fields", async () => {
  const [old, current] = await startBoth();
  const define = `globalThis.calls = 0;
    globalThis.list = cache.memoize((filter) => \`\${Object.keys(filter)} \${++calls}\`, { name: "list", ttl: "1h" });`;
  const [one, other] = ["{ price: -1, name: new Set([1, 2]) }", "{ name: new Set([2, 1]), price: -1 }"];
  for (const child of [old, current]) await child.run(define);
  expect(await old.run(`return list(${other})`)).toBe("name,price 1");
  expect(await current.run(`return [await list(${one}), await list(${one})]`)).toEqual([
    "price,name 1",
    "price,name 1",
  ]);
  expect(await old.run(`return list.invalidate(${other})`)).toBe(true);
  expect(await current.run(`return list(${one})`)).toBe("price,name 2");
  expect(await old.run(`return list(${other})`)).toBe("name,price 2");
  expect(await current.run(`return list.invalidate(${one})`)).toBe(true);
  expect(await old.run(`return list(${other})`)).toBe("name,price 3");
});

test("both releases derive the same keys", async () => {
  const names = fc.constantFrom("a", "a b", "ab", 'a"', "é", "\n", "1", "10", "sort");
  const leaves = fc.constantFrom(0, -0, 1, -1, 1.5, "asc", "", null, undefined, Number.NaN, 1n, new Date(1));
  const { tree } = fc.letrec((tie) => ({
    tree: fc.oneof(
      { maxDepth: 3 },
      leaves,
      fc.array(tie("tree")),
      fc.dictionary(names, tie("tree")),
      fc.array(tie("tree")).map((members) => new Set(members)),
    ),
  }));
  const source = join(folderOf(lastRelease.commit), "src/library/encoding/argument-digest.ts");
  const old = await import(source);
  await fc.assert(
    fc.property(tree, (value) => digestOf(value) === old.digestOf(value)),
    { numRuns: 3_000 },
  );
});

import { expect, test } from "vitest";
import { commandDefinitions } from "../commands/index.ts";
import { commandOf } from "../execution/dispatch.ts";
import { CommandTable } from "./command-table.ts";
import { keyPositions } from "./key-positions.ts";

const table = new CommandTable(commandDefinitions);
const bytes = (words: string): Buffer[] => words.split(" ").map((word) => Buffer.from(word));

test("defining a subcommand without its container throws", () => {
  expect(() => new CommandTable({ "client|id": commandDefinitions["client|id"]! })).toThrow(
    "has no container",
  );
});

test("command lookup ignores case and matches only whole names", () => {
  expect(["get", "GET", "gEt"].map((name) => table.find(Buffer.from(name))?.name)).toEqual([
    "get",
    "get",
    "get",
  ]);
  expect(["", "ge", "getx", "g\u00e5t", "client|id"].map((name) => table.find(Buffer.from(name)))).toEqual(
    new Array(5).fill(undefined),
  );
});

test("each command is found by its name", () => {
  for (const spec of table.commands) {
    expect(table.find(Buffer.from(spec.name.toUpperCase()))).toBe(spec);
    for (const subcommand of spec.subcommands) expect(table.named(subcommand.name)).toBe(subcommand);
  }
});

test.each([
  ["GET a", [1]],
  ["MSET a 1 b 2", [1, 3]],
  ["MGET a b c", [1, 2, 3]],
  ["RENAME a b", [1, 2]],
  ["OBJECT ENCODING a", [2]],
  ["EVAL script 2 a b arg", [3, 4]],
  ["EVAL script 0 arg", []],
  ["PING", []],
])("finds the key positions of %s", (words, positions) => {
  const args = bytes(words);
  const spec = commandOf(table, args);
  expect(typeof spec === "string" ? spec : keyPositions(spec, args)).toEqual(positions);
});

test("an invalid key count yields no key positions, so that the handler reports it", () => {
  for (const count of ["3", "-1", "x", "01", "99999999999"]) {
    const args = bytes(`EVAL script ${count} a b`);
    const spec = commandOf(table, args);
    expect(typeof spec === "string" ? spec : keyPositions(spec, args)).toBeUndefined();
  }
});

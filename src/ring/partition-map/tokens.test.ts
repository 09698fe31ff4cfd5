import { expect, test } from "vitest";
import { decodeMap, encodeMap } from "./map-wire.ts";
import { emptyMap } from "./partition-map.ts";
import { ownershipTokenOf, parseToken, tokenBaseAt, tokenOf, withTokenBase } from "./tokens.ts";

const base = tokenBaseAt(Date.UTC(2027, 0, 1));

test("tokens have 25 digits, rise as text and as numbers, and parse back, whatever the clock says", () => {
  const parts: [number, number][] = [
    [1, 2],
    [1, 2 ** 49],
    [999_999_999, 2 ** 49],
    [tokenBaseAt(0) + 1, 0],
    [base + 1, 1e13 - 1],
    [base + 2, 0],
    [tokenBaseAt(Date.UTC(2090, 0, 1)) + 1, 0],
    [tokenBaseAt(Date.UTC(9999, 0, 1)) + 999_999_999, 0],
  ];
  const tokens = parts.map(([epoch, count]) => tokenOf(epoch, count));
  expect(tokens[0]).toBe("0000000001000000000000002");
  expect(tokens.map(parseToken)).toEqual(parts);
  expect(tokens.toSorted()).toEqual(tokens);
  expect(tokens.toSorted((a, b) => Number(BigInt(a) - BigInt(b)))).toEqual(tokens);
});

test("a count that exceeds its digits carries into the token epoch", () => {
  expect(BigInt(tokenOf(base, 2 ** 49))).toBe(BigInt(tokenOf(base, 0)) + 2n ** 49n);
});

test.each(["", "1".repeat(24), "1".repeat(26), `${"1".repeat(24)}\n`, `1e${"1".repeat(23)}`])(
  "%j is no token",
  (text) => {
    expect(parseToken(text)).toBeUndefined();
  },
);

test("an ownership token rises with the ownership epoch and the base, which never falls", () => {
  const old = emptyMap(1);
  const map = decodeMap(encodeMap(withTokenBase(old, base)));
  expect(withTokenBase(map, base - 1)).toBe(map);
  expect([ownershipTokenOf(old, 7), ownershipTokenOf(map, 1), ownershipTokenOf(map, 2)]).toEqual([
    "0000000007000000000000000",
    "4496904000010000000000000",
    "4496904000020000000000000",
  ]);
});

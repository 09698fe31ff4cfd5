import * as fc from "fast-check";
import { expect, test } from "vitest";
import { globOf, patternSizeBytesMax } from "./glob.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const matches = (pattern: string, key: string): boolean => globOf(bytes(pattern))(bytes(key));

test("glob patterns match as in Redis", () => {
  for (const [pattern, key] of [
    ["", "x"],
    ["*", ""],
    ["a*c", "abc"],
    ["a*b*c", "aXbXbXc"],
    ["h?llo", "hello"],
    ["h[ae]llo", "hallo"],
    ["h[^e]llo", "hallo"],
    ["h[a-c]llo", "hbllo"],
    ["h[c-a]llo", "hbllo"],
    ["h\\*llo", "h*llo"],
    ["[\\]]", "]"],
    ["a[bc", "ab"],
    ["a\\", "a\\"],
    ["**a**", "bab"],
  ] as const) {
    expect(matches(pattern, key), `${pattern} ${key}`).toBe(true);
  }
  for (const [pattern, key] of [
    ["a*c", "abd"],
    ["aba*ba", "abaa"],
    ["ab*ba", "aba"],
    ["h?llo", "hllo"],
    ["h[^e]llo", "hello"],
    ["h\\*llo", "hello"],
    ["abc", "ab"],
    ["ab", "abc"],
    ["[]", "x"],
  ] as const) {
    expect(matches(pattern, key), `${pattern} ${key}`).toBe(false);
  }
});

/** Translates a pattern's `*` and `?` to a regular expression. */
function expressionOf(pattern: string): RegExp {
  return new RegExp(`^${pattern.replaceAll("*", ".*").replaceAll("?", ".")}$`);
}

test("glob patterns of any length match the same keys as the equivalent regular expression", async () => {
  const letters = fc.constantFrom("a", "b", "?");
  const part = fc.array(letters, { maxLength: 70 }).map((all) => all.join(""));
  const pattern = fc.array(part, { minLength: 1, maxLength: 4 }).map((parts) => parts.join("*"));
  // The empty pattern stands for all keys.
  const stated = pattern.filter((text) => text !== "");
  const key = fc.array(fc.constantFrom("a", "a", "b"), { maxLength: 150 }).map((all) => all.join(""));
  await fc.assert(
    fc.property(stated, key, fc.boolean(), (some, other, isMade) => {
      // A random key almost never matches a long pattern, so also derive keys from the pattern.
      const text = isMade ? some.replaceAll("*", other).replaceAll("?", "a") : other;
      expect(matches(some, text)).toBe(expressionOf(some).test(text));
    }),
    { numRuns: 2_000 },
  );
});

test("the worst pattern takes a few milliseconds for the longest key", () => {
  const key = Buffer.alloc(65_536, "a");
  const half = "a".repeat(patternSizeBytesMax / 2 - 3);
  for (const pattern of [`*${half}b*${half}c*`, "*a".repeat(patternSizeBytesMax / 2), `*[^${half}]b*`]) {
    const matchesKey = globOf(bytes(pattern));
    // Measure CPU time, because wall time grows on a busy machine.
    const before = process.cpuUsage();
    for (let i = 0; i < 10; i++) matchesKey(key);
    const { user, system } = process.cpuUsage(before);
    // Backtracking to the last star takes 40 ms or more per match.
    expect((user + system) / 10_000, pattern.slice(0, 20)).toBeLessThan(100);
  }
});

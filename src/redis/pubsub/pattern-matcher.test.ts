import * as fc from "fast-check";
import { expect, test } from "vitest";
import { globOf } from "../../input/glob.ts";
import { PatternMatcher } from "./pattern-matcher.ts";

test("a channel pattern matches the same names as a key pattern", async () => {
  const patterns = fc.string({ unit: fc.constantFrom(..."aabc**?[]^-\\ÿ"), minLength: 1, maxLength: 8 });
  const names = fc.string({ unit: fc.constantFrom(..."aaabbc*]-\\ÿ"), maxLength: 4 });
  const agrees = (pattern: string, name: string): boolean => {
    const channel = Buffer.from(name, "latin1");
    return new PatternMatcher().matches(pattern, channel) === globOf(Buffer.from(pattern, "latin1"))(channel);
  };
  await fc.assert(fc.property(patterns, names, agrees), { numRuns: 10_000 });
});

test.for(["room:N:*", "*:N:*", "[rs]oom:N:?", `room:N:${"long".repeat(30)}*`])(
  "each of 10,000 patterns costs a few steps per byte of the channel name: %s",
  (form) => {
    const matcher = new PatternMatcher();
    const channel = Buffer.from("room:77:x");
    for (let i = 0; i < 10_000; i++) matcher.matches(form.replace("N", String(i)), channel);
    expect(matcher.work).toBeLessThan(10_000 * 3 * channel.length);
  },
);

test.for(["a", "b"])("a pattern that backtracks at every byte takes less than quadratic work: %s", (last) => {
  const matcher = new PatternMatcher();
  expect(matcher.matches(`*${"a".repeat(1_000)}b`, Buffer.from("a".repeat(15_000) + last))).toBe(
    last === "b",
  );
  expect(matcher.work).toBeLessThan((1_000 * 15_000) / 10);
});

import { expect, test } from "vitest";
import { Payoff } from "./payoff.ts";

function setUp() {
  const payoff = new Payoff();
  const keys = Array.from({ length: 1_000 }, () => ({ credit: 0, hasMissed: false, tooLargeUntilMs: 0 }));
  const cached = new Set<number>();
  const read = (i: number) => {
    if (!payoff.admits(keys[i]!, 0)) return "skipped";
    const isHit = cached.has(i);
    if (isHit) payoff.recordHit(keys[i]!, 0.1);
    else payoff.recordMiss(keys[i]!, 0);
    cached.add(i);
    return isHit ? "hit" : "miss";
  };
  return { keys, cached, read };
}

test("a cold cache fills at once, and so does a warm one after a single invalidation", () => {
  const { keys, cached, read } = setUp();
  const pass = () => [...new Set(keys.map((_, i) => read(i)))].join();
  expect([pass(), pass()]).toEqual(["miss", "hit"]);
  for (let i = 0; i < 10; i++) pass();
  cached.clear();
  expect([pass(), pass()]).toEqual(["miss", "hit"]);
});

test("under frequent invalidations, cold keys skip the cache while a hot key of the same shape uses it", () => {
  const { cached, read } = setUp();
  const [hot, cold]: [string[], string[]] = [[], []];
  for (let i = 0; i < 10_000; i++) {
    if (i % 50 === 0) cached.clear();
    hot.push(read(0));
    cold.push(read(1 + (i % 100)));
  }
  expect(hot).not.toContain("skipped");
  expect(cold.filter((outcome) => outcome === "miss").length).toBeLessThan(300);
});

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeExtension, noExtension } from "./extension.ts";
import {
  encodeInvalidation,
  Invalidation,
  Invalidations,
  invalidationsMax,
  Verdict,
} from "./invalidations.ts";
import { cursorEnd } from "./key-index.ts";
import { PartitionStore } from "./partition-store.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const { deleteTag, expireTag, clear, forget } = Invalidation;

test("an invalidation affects all matching earlier entries and no later ones", async () => {
  const step = fc.record({
    kind: fc.constantFrom(deleteTag, expireTag, clear),
    name: fc.constantFrom("a", "ab", "b"),
  });
  const entry = fc.record({
    key: fc.constantFrom("a1", "b1", "ab"),
    tags: fc.subarray(["a", "ab", "b"]),
    version: fc.nat(30),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), entry, (steps, { key, tags, version }) => {
      const all = new Invalidations();
      let wanted: Verdict = Verdict.alive;
      for (const [i, { kind, name }] of steps.entries()) {
        all.add(kind, name, i + 1);
        const isMeant = kind === clear ? key.startsWith(name) : tags.includes(name);
        if (!isMeant || version >= i + 1) continue;
        wanted = Math.max(wanted, kind === expireTag ? Verdict.stale : Verdict.over) as Verdict;
      }
      const other = new Invalidations();
      other.replace(all.encode());
      for (const one of [all, other])
        expect(one.verdictOf(version, bytes(key), tags.map(bytes))).toBe(wanted);
      expect(other.digest()).toBe(all.digest());
    }),
  );
});

test("too many tag invalidations widen to all tags, and stay until explicitly dropped", () => {
  const all = new Invalidations();
  for (let i = 1; i <= invalidationsMax + 5; i++) all.add(deleteTag, `${i}`, i);
  for (const tag of ["1", "never named"]) {
    expect(all.verdictOf(invalidationsMax, bytes("k"), [bytes(tag)])).toBe(Verdict.over);
  }
  expect(all.verdictOf(1, bytes("k"), [])).toBe(Verdict.alive);
  all.add(forget, "", invalidationsMax + 5);
  expect([all.last, all.encode().length]).toEqual([0, 0]);
});

test("invalidated entries are hidden from lookups, scans and counts", () => {
  const store = new PartitionStore({ seed: { low: 1, high: 2 } });
  const large = Buffer.alloc(20_000, "x");
  for (let i = 0; i < 300; i++) {
    const tags = [bytes(i % 3 === 0 ? "red" : "blue")];
    const extension = encodeExtension({ ...noExtension, tags });
    const value = Buffer.concat([extension, i === 0 ? large : bytes("v")]);
    store.set(bytes(`k${i}`), value, 0, i + 1, extension.length);
  }
  store.set(bytes("plain"), bytes("v"), 0, 301);
  store.invalidations.apply(encodeInvalidation(deleteTag, bytes("red"), 200));
  const seen: string[] = [];
  for (let cursor = 0; cursor < cursorEnd;) {
    cursor = store.scan(cursor, 50, 0, (key) => seen.push(key.toString("latin1")));
  }
  const alive = (name: string): boolean => store.has(bytes(name), 0);
  expect([alive("k0"), alive("k3"), alive("k1"), alive("k198"), alive("k201"), alive("plain")]).toEqual([
    ...[false, false, true, false, true, true],
  ]);
  expect([seen.length, store.count(0), store.size]).toEqual([234, 234, 301]);
  expect(store.touch(bytes("k3"), 0, 0, 302)).toBe(false);
  store.set(bytes("k3"), bytes("new"), 0, 303);
  expect([alive("k3"), store.count(0)]).toEqual([true, 235]);
});

/** Backed caches, on a database that costs nothing. Redis has no equivalent. */
import { flat, linear } from "./case.mjs";

/** @import { Area, Step } from "./case.mjs" */

/** @type {Step} */
const withValue = ({ text, n }) => ({ value: text(n) });
/** @type {Step} */
const withRows = ({ rows, names, n }) => rows.getMany(names(n));
/** @type {Step} */
const discard = ({ rows }) => rows.clear({ discard: true });

/** @type {Area} */
export const backed = {
  name: "backed",
  runsOn: "applications",
  async open({ cache, load }) {
    const { backedCache } = await load("adapters/store.js");
    return {
      rows: backedCache(cache, "rows", { load: (keys) => new Map(keys.map((key) => [key, 1])), save() {} }),
    };
  },
  // biome-ignore format: one row per case
  cases: [
    flat("BackedCache.get, miss, among N rows", 200, ({ rows, i }) => rows.get(i), { setUp: withRows }),
    flat("BackedCache.get, hit, among N rows", 200, ({ rows, i }) => rows.get(i % 10), { setUp: withRows }),
    linear("BackedCache.getMany of N misses", 100, ({ rows, names, n, i }) => rows.getMany(names(n, i))),
    linear("BackedCache.getMany of N hits", 100, withRows),
    linear("BackedCache.set of N bytes", 1_000, ({ rows, i, value }) => rows.set(i % 100, value), { setUp: withValue }),
    linear("BackedCache.update of N bytes", 1_000, ({ rows, i, value }) => rows.update(i % 10, () => value), { setUp: withValue }),
    flat("BackedCache.increment among N rows", 200, ({ rows, i }) => rows.increment(i % 10), { setUp: withRows }),
    flat("BackedCache.delete among N rows", 200, ({ rows, i }) => rows.delete(i), { setUp: withRows }),
    flat("BackedCache.forget among N rows", 200, ({ rows, i }) => rows.forget(i), { setUp: withRows, before: ({ rows, i }) => rows.get(i) }),
    flat("BackedCache.set and BackedCache.flush of one row among N", 200, ({ rows, i }) => rows.set(i, i).then(() => rows.flush()), { setUp: withRows }),
    linear("BackedCache.set and BackedCache.flush of N rows", 100, ({ rows, names, n }) => Promise.all(names(n).map((key) => rows.set(key, 2))).then(() => rows.flush())),
    linear("BackedCache.getMany and BackedCache.clear of N rows", 100, (c) => withRows(c).then(() => c.rows.clear())),
  ].map((one) => ({ ...one, tearDown: discard })),
};

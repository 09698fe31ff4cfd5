/** The form of a case of the `features` benchmark. */

/**
 * What a case works with. It also has the fields that its area's `open` and its own `setUp` returned.
 *
 * @typedef {object} Context
 * @property {number} n The size.
 * @property {number} i The number of the call, which `before` gets too.
 * @property {boolean} isRedis Whether this is the baseline.
 * @property {import("ringcache").SharedCache} cache Only in applications.
 * @property {import("ioredis").Redis} redis Connected to Redis or to a ringcache server.
 * @property {(file: string) => Promise<Record<string, Function>>} load Imports a file of the measured release.
 * @property {(count: number) => number} pick A seeded whole number below `count`.
 * @property {(bytes: number) => string} text Seeded text.
 * @property {(count: number, group?: string | number) => string[]} names Seeded names, the same for the same group.
 * @property {(keys: string[], value?: string) => Promise<void>} store Stores entries, by default of 100 bytes.
 *
 * @typedef {(context: Context & Record<string, never>) => unknown} Step
 *
 * @typedef {object} Case
 * @property {string} name Names what it covers, as `Class.method`, `GET /path` or `COMMAND`, and what N is.
 * @property {[usual: number, larger: number]} sizes
 * @property {boolean} grows Whether the job is proportional to N. Otherwise the cost should be flat.
 * @property {Step} call
 * @property {Step} [redis] The equivalent on Redis.
 * @property {Step} [setUp] Runs once per size on an empty cache, and may return more fields for the context.
 * @property {Step} [before] Prepares call `i`, and isn't measured. Several calls are prepared before the first is made.
 * @property {Step} [tearDown]
 * @property {boolean} [isAlone] Gets new processes, because it measures memory or leaves much to be freed.
 *
 * @typedef {object} Area
 * @property {string} name
 * @property {"applications" | "servers"} runsOn
 * @property {Case[]} cases
 * @property {Step} [open] Runs once in each application or client, and may return more fields for the context.
 * @property {boolean} [needsPostgres] The context then has `postgresUrl`.
 *
 * @typedef {(name: string, size: number | Case["sizes"], call: Step, more?: Partial<Case>) => Case} Define
 */

/** @type {(grows: boolean) => Define} */
const definer = (grows) => (name, size, call, more) => ({
  name,
  sizes: Array.isArray(size) ? size : [size, 10 * size],
  grows,
  call,
  ...more,
});

/** A call whose cost shouldn't depend on N. */
export const flat = definer(false);
/** A call whose job is proportional to N. */
export const linear = definer(true);

/** @type {(one: Case) => Case} Makes the same call on Redis. */
export const onBoth = (one) => ({ ...one, redis: one.call });

/** @type {Step} Stores N entries that the call doesn't touch. */
export const amongOthers = ({ store, names, n }) => store(names(n, "other"));

/** @type {Step} Stores N bytes under `key`. */
export async function oneValue({ store, names, text, n }) {
  const [[key], value] = [names(1), text(n)];
  await store([key], value);
  return { key, value };
}

/** @type {(items: AsyncIterable<unknown>) => Promise<void>} */
export async function drain(items) {
  for await (const _ of items);
}

/** @type {(redis: Context["redis"], match: string) => Promise<string[]>} */
export async function scanAll(redis, match) {
  return (await redis.scanStream({ match, count: 1_000 }).toArray()).flat();
}

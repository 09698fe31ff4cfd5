/** Stands for one process with an attached `pg`. It has its own copy of that module, so the test's other connections stay plain. */
import { createRequire } from "node:module";
import type * as Pg from "pg";
import { expect, onTestFinished, vi } from "vitest";
import {
  type QueryCacheOptions,
  queryCache,
  type TableNames,
  type Tables,
} from "../../../src/adapters/postgres.ts";
import type { Cache } from "../../../src/index.ts";
import { Budget } from "../../../src/query-cache/attach/budget.ts";
import { ofNewProcess } from "../shop.ts";

const require = createRequire(import.meta.url);

export const bySeven = "SELECT price FROM products WHERE id = 7";

export function copyOfPg(): typeof Pg {
  for (const file of ["index", "client"]) delete require.cache[require.resolve(`pg/lib/${file}.js`)];
  const copy = require("pg");
  delete require.cache[require.resolve("pg")];
  onTestFinished(() => void delete require.cache[require.resolve("pg/lib/client.js")]);
  return copy;
}

export type Application = Awaited<ReturnType<typeof attach>>;
type Query = string | Pg.QueryConfig;

/** Lifts the budget until the test ends, because it would make hits depend on the speed of the machine. */
export function liftBudget() {
  const spy = vi.spyOn(Budget.prototype, "allows").mockReturnValue(true);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

/** By default it catches up only after a signal or a reply that reveals a commit. It has no budget. */
export async function attach(
  shop: { cache: Cache; urlFor(): string },
  options: Partial<QueryCacheOptions<Tables | TableNames | "auto">> = {},
  pg = copyOfPg(),
) {
  liftBudget();
  const defaults = { url: ofNewProcess(shop.urlFor()), tables: ["products", "categories"], maxLag: "1h" };
  const queries = queryCache(shop.cache, { ...defaults, ...options } as QueryCacheOptions);
  const engine = [...Object(shop.cache)[Symbol.for("ringcache.queryBackend")](Infinity).host.queryCaches].at(
    -1,
  );
  /** Ends a window of `tables: "auto"`. */
  const review = (): Promise<void> => engine.parts.installer.review();
  if (options.tables !== "auto") await queries.install();
  await queries.attach(pg);
  const connect = async (config: Pg.ClientConfig = {}) => {
    const client = new pg.Client({ connectionString: shop.urlFor(), ...config }).on("error", () => {});
    await client.connect();
    onTestFinished(() => client.end());
    return client;
  };
  const client = await connect();
  const hits = () => queries.status().attached!.hits;
  const reasons = () =>
    queries
      .status()
      .statements!.map(({ reason }) => reason)
      .join("\n");
  const rows = async (query: Query, on: Pg.Client | Pg.Pool = client) => (await on.query(query)).rows;
  const isHit = async (query: Query, on?: Pg.Client | Pg.Pool) => {
    const before = hits();
    await rows(query, on);
    return hits() > before;
  };
  /** Repeats the query until it is a hit, and returns its rows. */
  const cached = async (query: Query, on?: Pg.Client | Pg.Pool) => {
    await vi.waitFor(async () => expect(await isHit(query, on), reasons()).toBe(true), {
      interval: 2,
      timeout: 10_000,
    });
    return await rows(query, on);
  };
  const expectRefused = async (query: Query, why: string | RegExp, on?: Pg.Client) => {
    const before = queries.status().statements!.map((each) => JSON.stringify(each));
    for (let i = 0; i < 4; i++)
      expect(await isHit(query, on), JSON.stringify(query).slice(0, 200)).toBe(false);
    const own = queries.status().statements!.filter((each) => !before.includes(JSON.stringify(each)));
    expect(own.map(({ reason }) => reason).join(), JSON.stringify(query).slice(0, 200)).toMatch(why);
  };
  return { pg, queries, connect, client, hits, reasons, rows, isHit, cached, expectRefused, review };
}

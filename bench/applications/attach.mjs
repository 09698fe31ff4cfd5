/** A preload for `node --import` that watches all tables of the schema `public`, for cases that need a fixed number of them. */
import { createRequire } from "node:module";
import { sharedCache } from "ringcache";
import { queryCache } from "ringcache/postgres";
import { serve } from "../support/serve.mjs";

const { DATABASE_URL: url, RINGCACHE_COORDINATION: coordination } = process.env;
// The application's own copy.
const pg = createRequire(process.argv[1])("pg");

const client = new pg.Client(url);
await client.connect();
const { rows } = await client.query("SELECT tablename FROM pg_tables WHERE schemaname = 'public'");
await client.end();

const cache = sharedCache({ coordination });
await cache.bindToProcess();
const queries = queryCache(cache, { url, tables: rows.map((row) => row.tablename) });
await queries.install();
await queries.attach(pg);

serve({
  status: () => cache.status(),
  queryStatus: () => queries.status(),
});

import pg from "pg";
import { sharedCache } from "ringcache";
import { queryCache } from "ringcache/postgres";

const options = { url: process.env.DATABASE_URL, tables: ["products", "categories"], maxLag: "1h" };
globalThis.queries = queryCache(sharedCache({ coordination: "./store" }), options);
await queries.install();
await queries.attach(pg);

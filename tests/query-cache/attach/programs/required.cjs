const { sharedCache } = require("ringcache");
const { queryCache } = require("ringcache/postgres");

const options = { url: process.env.DATABASE_URL, tables: ["products", "categories"], maxLag: "1h" };
globalThis.queries = queryCache(sharedCache({ coordination: "./store" }), options);
queries
  .install()
  .then(() => queries.attach(require("pg")))
  .then(() => require("./knex.cjs"));

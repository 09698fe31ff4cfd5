/** An application that runs the functions it is sent. Its argument is the options of `createCache`. */
import { createInterface } from "node:readline";
import { runInThisContext } from "node:vm";

const [options] = process.argv.slice(2);
const { entryPoint = "createCache", queryOptions, ...rest } = JSON.parse(options);
const cache = await (await import("ringcache"))[entryPoint](rest);
const database = queryOptions && (await attach());
for await (const line of createInterface({ input: process.stdin })) {
  const [id, source] = JSON.parse(line);
  await runInThisContext(`(${source})`)(cache, database);
  console.log(`done ${id}.`);
}

async function attach() {
  const [{ default: pg }, { queryCache }] = await Promise.all([import("pg"), import("ringcache/postgres")]);
  const queries = queryCache(cache, queryOptions);
  await queries.install();
  await queries.attach(pg);
  return { queries, pool: new pg.Pool({ connectionString: queryOptions.url, max: 1 }) };
}

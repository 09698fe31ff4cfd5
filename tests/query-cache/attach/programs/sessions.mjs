/** Renews a session between reads, until that is checked. It then prints what follows an invalid parameter and another's commit. */
import { execFileSync } from "node:child_process";
import pg from "pg";

const client = new pg.Client(process.env.DATABASE_URL);
await client.connect();
await client.query("CREATE TABLE sessions AS SELECT 0 AS n");
const price = async () => (await client.query("SELECT price FROM products WHERE id = 7")).rows[0].price;
const renew = async (n) => (await client.query("UPDATE sessions SET n = $1 RETURNING n", [n])).rows[0].n;
const checks = "SELECT FROM pg_prepared_statements WHERE name = 'ringcache_check'";
while ((await client.query(checks)).rowCount === 0) await renew(await price());

const invalid = await renew({ toPostgres: () => JSON.parse("{") }).catch(({ name }) => name);
const update = `const client = new (require("pg").Client)(process.env.DATABASE_URL);
  client.connect().then(() => client.query("UPDATE products SET price = 11")).then(() => client.end());`;
// Older versions can't use a connection after an invalid parameter.
const next = new pg.Client(process.env.DATABASE_URL);
await next.connect();
for (let i = 0; i < 5; i++) await next.query("UPDATE sessions SET n = $1", [i]);
execFileSync(process.execPath, ["--input-type=commonjs", "-e", update]);
const { rows } = await next.query("UPDATE sessions SET n = $1 RETURNING n", [42]);
console.log(invalid, rows[0].n, (await next.query("SELECT price FROM products WHERE id = 7")).rows[0].price);
process.exit(0);

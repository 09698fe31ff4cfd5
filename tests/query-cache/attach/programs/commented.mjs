/** Prints a statement as the server has received it, once it gets hits. */
import pg from "pg";
import { untilCached } from "./scenario.cjs";

const [client, observer] = [1, 2].map(() => new pg.Client(process.env.DATABASE_URL));
await Promise.all([client.connect(), observer.connect()]);
const read = () => client.query("SELECT price FROM products WHERE id = 7");
await observer.query("BEGIN; LOCK products");
const blocked = read();
let rows = [];
while (rows.length === 0)
  rows = await observer
    .query(`SELECT pg_stat_clear_snapshot();
      SELECT query FROM pg_stat_activity WHERE pid = ${client.processID} AND wait_event_type = 'Lock'`)
    .then((results) => results[1].rows);
await Promise.all([observer.query("ROLLBACK"), blocked]);
await untilCached(read);
console.log(rows[0].query);
await Promise.all([client.end(), observer.end()]);

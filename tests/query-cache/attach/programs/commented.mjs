/** Prints a statement as the server has received it, once it gets hits. */
import pg from "pg";
import { untilCached } from "./scenario.cjs";

const [client, observer] = [1, 2].map(() => new pg.Client(process.env.DATABASE_URL));
await Promise.all([client.connect(), observer.connect()]);
const read = () => client.query("SELECT price FROM products WHERE id = 7");
await read();
const { rows } = await observer.query("SELECT query FROM pg_stat_activity WHERE pid = $1", [
  client.processID,
]);
await untilCached(read);
console.log(rows[0].query);
await Promise.all([client.end(), observer.end()]);

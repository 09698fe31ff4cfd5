import pg from "pg";
import { run } from "./scenario.cjs";

const db = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const text = "SELECT * FROM categories c JOIN products p ON p.category_id = c.id WHERE c.id = $1";

await run({
  db,
  async read(on) {
    const { command, rowCount, fields, rows } = await on.query({ name: "category", text }, [1]);
    return { command, rowCount, fields, rows };
  },
  write: (on, price) => on.query("UPDATE products SET price = $1 WHERE id = 7", [price]),
  async transaction(work) {
    const client = await db.connect();
    try {
      await client.query("BEGIN");
      await work(client);
      await client.query("COMMIT");
    } catch (error) {
      await client.query("ROLLBACK");
      throw error;
    } finally {
      client.release();
    }
  },
  close: () => db.end(),
});

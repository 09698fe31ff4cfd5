import { Kysely, PostgresDialect } from "kysely";
import { jsonArrayFrom } from "kysely/helpers/postgres";
import pg from "pg";
import { run } from "./scenario.cjs";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
const products = ({ selectFrom }) =>
  jsonArrayFrom(selectFrom("products").selectAll().whereRef("category_id", "=", "c.id")).as("products");

await run({
  db,
  read: (on) => on.selectFrom("categories as c").selectAll().select(products).where("id", "=", 1).execute(),
  write: (on, price) => on.updateTable("products").set({ price }).where("id", "=", 7).execute(),
  transaction: (work) => db.transaction().execute(work),
  close: () => db.destroy(),
});

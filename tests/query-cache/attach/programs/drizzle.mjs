import { eq, relations } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";
import { run } from "./scenario.cjs";

const categories = pgTable("categories", {
  id: integer(),
  name: text(),
  added: timestamp({ withTimezone: true }),
});
const products = pgTable("products", { id: integer(), category_id: integer(), price: integer() });
const toProducts = relations(categories, ({ many }) => ({ products: many(products) }));
const toCategory = relations(products, ({ one }) => ({
  category: one(categories, { fields: [products.category_id], references: [categories.id] }),
}));
const db = drizzle(process.env.DATABASE_URL, { schema: { categories, products, toProducts, toCategory } });

await run({
  db,
  read: (on) => on.query.categories.findFirst({ where: eq(categories.id, 1), with: { products: true } }),
  write: (on, price) => on.update(products).set({ price }).where(eq(products.id, 7)),
  transaction: (work) => db.transaction(work),
  close: () => db.$client.end(),
});

import { DataSource, EntitySchema } from "typeorm";
import { run } from "./scenario.cjs";

const id = { type: "int", primary: true };
const entities = [
  new EntitySchema({
    name: "categories",
    columns: { id, name: { type: "text" }, added: { type: "timestamptz" } },
    relations: { products: { type: "one-to-many", target: "products", inverseSide: "category" } },
  }),
  new EntitySchema({
    name: "products",
    columns: { id, price: { type: "int" } },
    relations: {
      category: { type: "many-to-one", target: "categories", joinColumn: { name: "category_id" } },
    },
  }),
];
const source = await new DataSource({
  type: "postgres",
  url: process.env.DATABASE_URL,
  entities,
}).initialize();

await run({
  db: source.manager,
  read: (on) => on.findOne("categories", { where: { id: 1 }, relations: { products: true } }),
  write: (on, price) => on.update("products", 7, { price }),
  transaction: (work) => source.transaction(work),
  close: () => source.destroy(),
});

import { defineEntity, MikroORM, p } from "@mikro-orm/postgresql";
import { run } from "./scenario.cjs";

const id = p.integer().primary();
const products = () => p.oneToMany(Product).mappedBy("category");
const category = () => p.manyToOne(Category);
const Category = defineEntity({
  name: "Categories",
  properties: { id, name: p.text(), added: p.datetime(), products },
});
const Product = defineEntity({ name: "Products", properties: { id, price: p.integer(), category } });
const orm = await MikroORM.init({ clientUrl: process.env.DATABASE_URL, entities: [Category, Product] });

await run({
  read: (em = orm.em.fork()) => em.findOne(Category, 1, { populate: ["products"] }),
  write: (em, price) => (em ?? orm.em.fork()).nativeUpdate(Product, 7, { price }),
  transaction: (work) => orm.em.fork().transactional(work),
  close: () => orm.close(),
});

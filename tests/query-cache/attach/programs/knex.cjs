const db = require("knex")({ client: "pg", connection: process.env.DATABASE_URL });

require("./scenario.cjs").run({
  db,
  read: (on) => on("categories as c").leftJoin("products", "category_id", "c.id").where("c.id", 1),
  write: (on, price) => on("products").where({ id: 7 }).update({ price }),
  transaction: (work) => db.transaction(work),
  close: () => db.destroy(),
});

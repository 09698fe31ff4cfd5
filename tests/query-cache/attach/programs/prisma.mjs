import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "./generated/client.ts";
import { run } from "./scenario.cjs";

const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });

await run({
  db,
  read: (on) => on.categories.findUnique({ where: { id: 1 }, include: { products: true } }),
  write: (on, price) => on.products.update({ where: { id: 7 }, data: { price } }),
  transaction: (work) => db.$transaction(work),
  close: () => db.$disconnect(),
});

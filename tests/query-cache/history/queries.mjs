/** What the applications and the test have in common: the cached queries and a clock. */

export const tables = { products: ["id", "category_id"], categories: [] };
export const productIds = [1, 2, 3, 4, 5, 6, 7, 8];
export const categoryIds = [1, 2, 3];

/** @param {string} source */
const rowsOf = (source) => `SELECT coalesce(string_agg(r::text, '' ORDER BY id), '') AS rows FROM ${source}`;

/** @type {(condition: string, columns: object) => Query} */
const productsWhere = (condition, columns) => ({
  key: `products with ${condition}`,
  sql: rowsOf(`products r WHERE ${condition}`),
  reads: { products: columns },
});

/** @typedef {{ key: string, sql: string, reads: object }} Query Its result is one text, in the column `rows`. */

/** @type {readonly Query[]} */
export const cachedQueries = [
  ...productIds.map((id) => productsWhere(`id = ${id}`, { id })),
  ...categoryIds.map((id) => productsWhere(`category_id = ${id}`, { category_id: id })),
  productsWhere("category_id IS NULL", { category_id: null }),
  productsWhere("id IN (2, 5, 7)", { id: [2, 5, 7] }),
  { key: "sum", sql: rowsOf("(SELECT sum(version) AS id FROM products) r"), reads: { products: true } },
  {
    key: "categories and product 1",
    sql: rowsOf("(SELECT c.*, p FROM categories c LEFT JOIN products p ON p.id = 1) r"),
    reads: { products: { id: 1 }, categories: true },
  },
];

/** The machine's monotonic clock. Unlike `performance.now()`, it has the same origin in every process. */
export function nowMs() {
  return Number(process.hrtime.bigint()) / 1e6;
}

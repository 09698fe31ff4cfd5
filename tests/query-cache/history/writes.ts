/** The kinds of write. Each one except a rollback changes the result of a cached query. */
import type { Random } from "../../simulation/random.ts";
import type { Database } from "./database.ts";
import { categoryIds, productIds } from "./queries.mjs";

/** What a write works on: two existing products, a free ID, and a category that `id` isn't in. */
export interface Targets {
  readonly id: number;
  readonly otherId: number;
  readonly freeId: number;
  readonly category: number | null;
}

const touch = (id: number): string => `UPDATE products SET version = DEFAULT WHERE id = ${id}`;

const statements = {
  insert: ({ freeId, category }) => `INSERT INTO products VALUES (${freeId}, ${category})`,
  update: ({ id }) => touch(id),
  "update of a category": () => "UPDATE categories SET version = DEFAULT WHERE id = 1",
  "update of id": ({ id, freeId }) =>
    `UPDATE products SET id = ${freeId}, version = DEFAULT WHERE id = ${id}`,
  "update of category_id": ({ id, category }) =>
    `UPDATE products SET category_id = ${category}, version = DEFAULT WHERE id = ${id}`,
  delete: ({ id }) => `DELETE FROM products WHERE id = ${id}`,
  upsert: ({ id, freeId, category }) => `
    INSERT INTO products VALUES (${id}, ${category}), (${freeId}, ${category})
    ON CONFLICT (id) DO UPDATE SET category_id = excluded.category_id, version = DEFAULT`,
  cascade: ({ id }) =>
    `DELETE FROM categories WHERE id = (SELECT category_id FROM products WHERE id = ${id})`,
  truncate: () => "TRUNCATE categories CASCADE",
  "bulk update": () => "UPDATE products SET version = DEFAULT",
} satisfies Record<string, (targets: Targets) => string>;

export const writeKinds = [
  ...(Object.keys(statements) as (keyof typeof statements)[]),
  "copy",
  "late commit",
  "rollback",
] as const;
export type WriteKind = (typeof writeKinds)[number];

/** `whileOpen` runs before a late commit or a rollback, after a younger transaction has committed. */
export async function write(
  database: Database,
  kind: WriteKind,
  targets: Targets,
  whileOpen: () => Promise<void>,
): Promise<void> {
  if (kind === "copy") {
    const { server } = database;
    const command = `\\copy products (id, category_id) FROM PROGRAM 'echo ${targets.freeId},${targets.category ?? ""}' CSV`;
    await database.record(kind, () => server.run("psql", "-c", command, server.url));
  } else if (kind === "late commit" || kind === "rollback") {
    const session = await database.connect();
    await session.query(`BEGIN; ${touch(targets.id)}`);
    await database.commit("overtaking update", touch(targets.otherId));
    await whileOpen();
    await database.record(kind, () => session.query(kind === "rollback" ? "ROLLBACK" : "COMMIT"));
    await session.end();
  } else {
    await database.commit(kind, statements[kind](targets));
  }
}

/** Commits what is missing for any kind of write to have an effect. The products of category 0 are for bulk updates. */
export async function prepareTargets(database: Database, random: Random): Promise<Targets> {
  const [id, otherId, freeId] = shuffled(productIds, random) as [number, number, number];
  const [current, other] = shuffled(categoryIds, random) as [number, number];
  await database.commit(
    "preparation",
    `INSERT INTO categories SELECT unnest(ARRAY[0, ${categoryIds}]) ON CONFLICT DO NOTHING;
     INSERT INTO products SELECT generate_series(1001, 1300), 0 ON CONFLICT DO NOTHING;
     DELETE FROM products WHERE id IN (${id}, ${freeId});
     INSERT INTO products VALUES (${id}, ${current}), (${otherId}, ${other}) ON CONFLICT DO NOTHING`,
  );
  return { id, otherId, freeId, category: random.chance(0.25) ? null : other };
}

export function shuffled<T>(items: readonly T[], random: Random): T[] {
  const left = [...items];
  return items.flatMap(() => left.splice(random.integer(0, left.length - 1), 1));
}

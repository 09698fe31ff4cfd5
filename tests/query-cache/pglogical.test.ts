/** Replication by an extension, which fires no statement triggers. */
import { expect, onTestFinished, test } from "vitest";
import { needsPrograms } from "../support/requirements.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { expectBypassed, expectCached, invalidatedBy, openShop, seven } from "./shop.ts";

test("a pglogical subscriber is refused until its subscription is dropped, and its provider is cached", async (context) => {
  needsPrograms(context, "postgres", "pglogical");
  const server = await PostgresServer.start({
    settings: ["wal_level = logical", "shared_preload_libraries = pglogical"],
  });
  onTestFinished(() => server.stop());
  // Recent minor versions load only the output plugins that this setting lists.
  if ((await server.sql("SELECT FROM pg_settings WHERE name = 'output_plugin_libraries'")).length > 0) {
    await server.sql("ALTER SYSTEM SET output_plugin_libraries = pglogical_output");
    await server.restart();
  }
  await server.sql("CREATE DATABASE target OWNER app TEMPLATE template0");
  const [provider, subscriber] = [await openShop(server), await openShop(server, "target")];
  const dsnOf = (name: string) => `'host=${server.folder} port=${server.port} user=postgres dbname=${name}'`;
  for (const { name, admin, queries } of [provider, subscriber]) {
    await admin(`CREATE EXTENSION pglogical; SELECT pglogical.create_node('${name}', ${dsnOf(name)})`);
    await queries.install();
    await expectCached(queries);
  }
  await provider.admin("SELECT pglogical.replication_set_add_table('default', 'products')");
  await subscriber.admin(
    `SELECT pglogical.create_subscription('copy', ${dsnOf("app")}, synchronize_data := false)`,
  );
  await expect
    .poll(() => subscriber.admin("SELECT status FROM pglogical.show_subscription_status()"))
    .toEqual([{ status: "replicating" }]);

  const update = "UPDATE products SET price = price + 1";
  expect(await invalidatedBy(provider.queries, () => provider.sql(update))).toEqual([seven]);
  await expect.poll(() => subscriber.sql("SELECT FROM products WHERE price = 11")).toHaveLength(1);
  await subscriber.queries.sync();
  await expectBypassed(subscriber.queries, "pglogical");
  await expect(subscriber.queries.install()).rejects.toMatchObject({
    code: "DATABASE_REFUSED",
    message: expect.stringContaining("query the publisher"),
  });

  await subscriber.admin("SELECT pglogical.drop_subscription('copy')");
  expect(await invalidatedBy(subscriber.queries, () => subscriber.sql(update))).toEqual([seven]);
});

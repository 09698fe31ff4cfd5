/** The flag removes triggers that don't pay by itself, with its real windows. */
import { expect, test } from "vitest";
import { ringcache } from "../../support/processes/deployment.ts";
import { useServer, watched } from "../shop.ts";
import { listen, projectOf, untilCached, withPool } from "./project.ts";

const { empty } = useServer();

test("servers stop paying for an append-only table that was counted twice, and the status says so", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id serial PRIMARY KEY)");
  const project = projectOf(shop);
  const appending = `setInterval(() => pool.query("INSERT INTO events DEFAULT VALUES"), 20);`;
  const counting = `while ((await pool.query("SELECT FROM pg_trigger WHERE tgrelid = 'events'::regclass")).rowCount === 0)
    await pool.query("SELECT count(*) FROM events").then(() => new Promise((resolve) => setTimeout(resolve, 100)));`;
  const servers = [await project.serve(withPool + listen)];
  servers.push(await project.serve(`${withPool} ${listen} void (async () => { ${counting} })();`));
  await expect.poll(() => watched(shop), { timeout: 30_000 }).toEqual(["events", "products"]);
  servers.push(await project.serve(withPool + listen + appending));

  await expect.poll(() => watched(shop), { interval: 500, timeout: 120_000 }).toEqual(["products"]);
  await expect
    .poll(async () => (await ringcache("status", "--coordination", shop.urlFor())).text)
    .toMatch(/\npublic\.events .* it has lost its triggers for a while/);
  for (const { url } of servers) await untilCached(shop, async () => Number(await (await fetch(url)).text()));
  expect(servers.map(({ program }) => program.stderr)).toEqual(["", "", ""]);
}, 240_000);

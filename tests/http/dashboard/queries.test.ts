/** The query cache in `ringcache status` and the dashboard, for applications that share only PostgreSQL. */
import type { Browser, Page } from "playwright-core";
import { afterAll, expect, onTestFinished, test } from "vitest";
import type { QueryCacheStatus } from "../../../src/adapters/postgres.ts";
import { launchBrowser, openPage } from "../../support/clients/browser.ts";
import { ask } from "../../support/command.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";
import { Application, Dashboard, type Database } from "./application.ts";

const laptop = { viewport: { width: 1280, height: 800 } };
const cluster = new Cluster("");
let server: PostgresServer;
let browser: Browser;

beforeAllWith(["postgres"], async () => {
  [server, browser] = await Promise.all([PostgresServer.start(), launchBrowser()]);
  await server.sql(`
    SET ROLE app;
    CREATE TABLE products (id int PRIMARY KEY, price int);
    INSERT INTO products VALUES (7, 10)`);
});

afterAll(async () => {
  await browser?.close();
  await cluster.end();
  await server?.stop();
});

function application(options: Record<string, unknown>): Promise<Application> {
  return cluster.add(new Application({ coordination: server.url, partitions: 8, ...options })).run();
}

async function visit(platform: string) {
  const url = await cluster.add(new Dashboard(server.url, ["--platform", platform])).url();
  const watched = await openPage(browser, url, laptop);
  onTestFinished(async () => {
    await watched.page.close();
    expect(watched.problems).toEqual([]);
  });
  return watched;
}

function status(platform: string, ...args: string[]) {
  return ask(["status", "--coordination", server.url, "--platform", platform, ...args]);
}

/** Expects the elements in this order from the top, and all but the last within the first screen. */
async function expectFirstScreen(page: Page, selectors: readonly string[]): Promise<void> {
  const boxes = await Promise.all(selectors.map((selector) => page.locator(selector).first().boundingBox()));
  for (const [i, box] of boxes.slice(0, -1).entries())
    expect(box!.y + box!.height, selectors[i]).toBeLessThanOrEqual(
      Math.min(boxes[i + 1]!.y, laptop.viewport.height),
    );
}

async function readUntilHit(_: unknown, { pool, queries }: Database): Promise<void> {
  const { hits } = queries.status().attached!;
  while (queries.status().attached!.hits === hits)
    await pool.query("SELECT price FROM products WHERE id = 7");
}

test("status and the dashboard begin with the figures of members and clients, and warn of a missing table", async () => {
  const options = { platform: "shop", queryOptions: { url: server.url, tables: ["products", "<img>"] } };
  const all = [
    await application({ ...options, node: "web-1", entryPoint: "sharedCache" }),
    await application({ ...options, node: "job-1", role: "client" }),
  ];
  for (const one of all) await one.run(readUntilHit);
  await all[0]!.run((_, { pool }) => pool.query("UPDATE products SET price = 11"));
  for (const one of all) await one.run(readUntilHit);
  for (const one of all)
    await one.run((_, { queries }) => console.log(`own ${JSON.stringify(queries.status())}`));
  const own: QueryCacheStatus[] = all.map(({ stdout }) => JSON.parse(/^own (.*)/m.exec(stdout)![1]!));
  const calls = own[0]!.attached!.calls + own[1]!.attached!.calls;
  const [warning] = own[0]!.warnings;
  expect(warning).toMatch(/"<img>" doesn't exist/);

  await expect
    .poll(async () => JSON.parse((await status("shop", "--json")).stdout))
    .toMatchObject({
      healthy: false,
      warnings: expect.arrayContaining([warning]),
      queries: { processes: 2, calls, hits: 4, hit_rate: 4 / calls, warnings: [warning] },
    });
  const { code, stdout } = await status("shop");
  expect(code).toBe(0);
  expect(stdout).toMatch(
    new RegExp(`^query cache +avoided [\\d.]+% of ${calls} statements and about .* of costs`),
  );
  expect(stdout).toMatch(/ 2 × invalidated by an update of public\.products\.price\n/);
  expect(stdout).toMatch(/\npublic\.products +4 +1 /);
  expect(stdout).toContain(`\nwarning         ${warning}\n`);

  const watched = await visit("shop");
  const { page } = watched;
  await page.locator("#answer", { hasText: `of ${calls} statements avoided` }).waitFor();
  expect(await page.locator("#queries .warnings li").allTextContents()).toEqual([`⚠ ${warning}`]);
  expect((await page.locator("#tables tbody tr > *").allTextContents()).slice(0, 3)).toEqual([
    "public.products",
    "4",
    "1",
  ]);
  await page.locator("#health.warn", { hasText: "warning" }).waitFor();
  expect((await page.request.get(`${page.url()}ready`)).status()).toBe(200);
  await watched.screenshot("queries");
  await expectFirstScreen(page, ["#answer", "#queries .warnings", "#tables", "#statements", "#ring"]);
});

test("a query cache's panel and warnings come and go with it, and long lists leave the tables on the first screen", async () => {
  const one = await application({ platform: "long" });
  const watched = await visit("long");
  const { page } = watched;
  await page.locator("#health.good").waitFor();
  expect(await page.locator("#queries").isVisible()).toBe(false);
  await one.run((cache) => {
    const many = <T>(length: number, item: (i: number) => T) => Array.from({ length }, (_, i) => item(i));
    const figures: Partial<QueryCacheStatus> = {
      database: "shop",
      attached: { calls: 1_000, hits: 250 },
      time: { saved_ms: 900, miss_ms: 300, trigger_ms: 2_000, wait_ms: 100 },
      avoided: { statements: 250, database_ms: 950 },
      costs: { interception_ms: 300, trigger_ms: 2_000, signal_ms: 100, catch_up_ms: 100 },
      advice: "remove <b>the flag</b>",
      warnings: many(30, (i) => `the table <b>${i}</b> doesn't exist: `.padEnd(250, "check its schema, ")),
      tables: many(200, (i) => ({
        ...{ table: `<img>\u202e${i}`, hits: 1, writes: 5, net_saved_ms: -7.5, trigger_ms: 10 },
        ...{ avoided_ms: 2.5, cost_ms: 10 },
        ...(i === 199 && { advice: "add <img> to `except`" }),
      })),
      statements: many(50, (i) => ({
        ...{ statement: `SELECT c${i}`.padEnd(300, ", name"), calls: 20, hits: 5, hit_rate: 0.25 },
        ...{ saved_ms: 18, tables: ["public.products (id)"] },
        misses: { "first call": 3, "invalidated by <img>.price": 12 },
      })),
    };
    const { host } = Object(cache)[Symbol.for("ringcache.queryBackend")](Infinity);
    host.queryCaches.add({ status: () => figures, close() {} });
  });
  await page.locator("#answer").waitFor();
  expect(await page.locator("#answer > *").allTextContents()).toEqual([
    "25 % of 1,000 statements avoided",
    "950 ms of database time avoided",
    "2.5 s of costs",
    "Interception 300 ms, triggers 2 s, signals 100 ms and catch-ups 100 ms. All times are estimates, and requests gain less.",
  ]);
  expect(await page.locator("#advice").textContent()).toBe("Advice: remove <b>the flag</b>");
  expect(await page.locator("#tables tbody tr:first-child > *").allTextContents()).toEqual([
    "<img>\\u202e199",
    "1",
    "5",
    "2.5 ms",
    "10 ms",
    "add <img> to `except`",
  ]);
  expect(await page.locator("#statements tr:first-child li").allTextContents()).toEqual([
    "12 × invalidated by <img>.price",
    "3 × first call",
  ]);
  await page.locator("#health.warn", { hasText: "21 warnings" }).waitFor();
  await expectFirstScreen(page, ["#answer", "#queries .warnings", "#queries .scroll", "#statements"]);
  expect((await page.locator("#ring").boundingBox())!.y).toBeLessThan(1.5 * laptop.viewport.height);
  await page.locator("#nodes .warnings").waitFor({ state: "detached" });
  await page.emulateMedia({ colorScheme: "dark" });
  await watched.screenshot("queries-long", true);
  await page.setViewportSize({ width: 390, height: 844 });
  await expect.poll(() => page.evaluate("document.documentElement.scrollWidth")).toBe(390);
  await watched.screenshot("queries-phone");

  await one.run((cache) =>
    Object(cache)[Symbol.for("ringcache.queryBackend")](Infinity).host.queryCaches.clear(),
  );
  await page.locator("#queries").waitFor({ state: "hidden" });
  await page.locator("#health.good").waitFor();
});

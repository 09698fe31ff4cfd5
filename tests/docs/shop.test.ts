/** The example at which the tutorial ends, in a real browser. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { launchBrowser, ObservedPage } from "../support/clients/browser.ts";
import { Program } from "../support/processes/node-process.ts";
import { root } from "../support/upstream.ts";

const waitMs = 90_000;
const script = /^npm run example -- (\S+)$/m.exec(
  readFileSync(join(root, "docs/start/tutorial.md"), "utf8"),
)![1]!;

async function workerOf(page: Page): Promise<number> {
  const text = await page.locator("#connection", { hasText: "Connected" }).textContent();
  return Number(/\d+/.exec(text!)![0]);
}

const loadedOf = (page: Page) => page.locator("#loaded", { hasText: "ran this query" }).textContent();

async function submit(page: Page, label: string, text: string): Promise<void> {
  await page.getByLabel(label).fill(text);
  await page.getByLabel(label).press("Enter");
}

/** Each customer has cookies and connections of their own. */
async function visit(browser: Browser, url: string): Promise<ObservedPage> {
  const visitor = new ObservedPage(await (await browser.newContext()).newPage());
  visitor.page.setDefaultTimeout(waitMs);
  await visitor.page.goto(url);
  return visitor;
}

/** A value that is loaded during a move may not be stored. */
async function settled(coordination: string): Promise<void> {
  await using observer = await createCache({ coordination, platform: "shop", role: "client" });
  const state = () => {
    const { members, unsettled_partitions, under_replicated_partitions } = observer.node.status();
    return [
      members.filter(({ partitions }) => partitions > 0).length,
      unsettled_partitions,
      under_replicated_partitions,
    ];
  };
  await expect.poll(state).toEqual([3, 0, 0]);
}

test("the shop's workers share queries, sessions, a rate limit and a room, also after a kill -9", async () => {
  const coordination = mkdtempSync(join(tmpdir(), "shop-"));
  onTestFinished(() => rmSync(coordination, { recursive: true, maxRetries: 5 }));
  const shop = new Program([], join(root, script), ["env", "PORT=0", `COORDINATION=${coordination}`]);
  onTestFinished(async () => void (await shop.kill()));
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const url = await shop.until(() => /Open (\S+) /.exec(shop.stdout)?.[1], "the URL", waitMs);
  await settled(coordination);

  const [alice, bob] = [await visit(browser, url), await visit(browser, url)];
  while ((await workerOf(alice.page)) === (await workerOf(bob.page))) await bob.page.reload();
  const stale = await loadedOf(alice.page);
  expect(await loadedOf(bob.page)).toBe(stale);
  await alice.page.getByRole("button", { name: "Invalidate" }).click();
  await expect.poll(() => loadedOf(alice.page)).not.toBe(stale);
  const loaded = await loadedOf(alice.page);

  const messages = () => bob.page.locator("#messages li").allTextContents();
  await submit(alice.page, "Name", "Zoë <b>");
  await submit(alice.page, "Message", "<img src=x> 1");
  await expect.poll(messages).toEqual(["Zoë <b>: <img src=x> 1"]);
  await alice.screenshot("shop");
  expect([...alice.problems, ...bob.problems]).toEqual([]);

  const victim = await workerOf(bob.page);
  process.kill(victim, "SIGKILL");
  await shop.until(() => shop.stdout.match(/is ready/g)!.length === 4 || undefined, "a new worker", waitMs);
  await expect.poll(() => workerOf(bob.page)).not.toBe(victim);
  await alice.page.reload();
  expect(await loadedOf(alice.page)).toBe(loaded);
  for (const count of [2, 3, 4, 5]) {
    await submit(alice.page, "Message", `${count}`);
    await expect.poll(messages).toHaveLength(count);
  }
  // The limit is per address, and Bob's requests have their own connection.
  await submit(bob.page, "Name", "Bob");
  await submit(bob.page, "Message", "6");
  await bob.page.getByRole("alert").filter({ hasText: "Rate limit exceeded" }).waitFor();

  shop.signal("SIGINT");
  expect([await shop.exited, shop.stderr]).toEqual([{ code: 0, signal: null }, ""]);
});

/** Tests signing in to the dashboard, in Chromium. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { hashOf } from "../../../src/users/password.ts";
import { userLine } from "../../../src/users/user-lines.ts";
import { launchBrowser, ObservedPage } from "../../support/clients/browser.ts";
import { Program } from "../../support/processes/node-process.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-login-"));
const file = join(folder, "users");
let dev: Program;
let browser: Browser;
let urls: string[];

beforeAll(async () => {
  const hash = await hashOf(Buffer.from("s3cret"));
  const all = { role: "read", keys: ["*"], channels: [] } as const;
  const lines = [userLine("ann", all, hash), userLine("shop", { ...all, keys: ["shop:*"] }, hash)];
  writeFileSync(file, `${lines.join("\n")}\n`);
  dev = new Program(["dev", "--nodes", "2", "--http", "127.0.0.1:0", "--redis", "off", "--users", file]);
  const find = (): string[] | undefined =>
    dev.stdout.includes("Ctrl-C stops it")
      ? dev.stdout.match(/http:\/\/127\.0\.0\.1:\d+(?=\n)/g)!
      : undefined;
  [urls, browser] = await Promise.all([dev.until(find, "the server is ready", 30_000), launchBrowser()]);
});
afterAll(async () => {
  await browser?.close();
  await dev.kill();
  rmSync(folder, { recursive: true });
});

test("the dashboard requires a sign-in, accepts the session on any node, and ends it at sign-out", async () => {
  const context = await browser.newContext({ viewport: { width: 1440, height: 1100 } });
  const watched = new ObservedPage(await context.newPage());
  const { page, problems } = watched;
  await page.goto(urls[0]!);
  const signIn = async (user: string, password: string): Promise<void> => {
    await page.getByLabel("Name").fill(user);
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  };
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
  expect(await page.locator("main").isVisible()).toBe(false);
  await watched.screenshot("login");
  expect(problems).toEqual([]);
  await signIn("ann", "wrong");
  await page.getByRole("alert").filter({ hasText: "Invalid user name or password" }).waitFor();
  await signIn("shop", "s3cret");
  await page.getByRole("status").filter({ hasText: "shop is restricted to some keys" }).waitFor();
  await page.getByRole("button", { name: "Sign out shop" }).click();
  await signIn("ann", "s3cret");
  await page.locator("#connection", { hasText: "Live" }).waitFor();
  await page.locator('.badge[data-node="node-2"]').waitFor();
  // Scripts can't read the session cookie.
  expect(await page.evaluate("document.cookie")).toBe("");
  const [cookie] = await context.cookies();
  expect(cookie).toMatchObject({ name: "ringcache", httpOnly: true, sameSite: "Strict" });
  // Every node accepts the cookie, so the nodes can be behind a load balancer.
  await page.goto(urls[1]!);
  await page.locator("#connection", { hasText: "Live" }).waitFor();
  await page.getByRole("button", { name: "Sign out ann" }).click();
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
  expect(await context.cookies()).toEqual([]);
  // The browser itself logs the 401 for the wrong password.
  expect(problems).toEqual([expect.stringContaining("401")]);
  await context.close();
});

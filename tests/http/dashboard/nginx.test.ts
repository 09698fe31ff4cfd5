/** The dashboard in Chromium, and the command line, behind nginx with a plain `proxy_pass`. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { hashOf } from "../../../src/users/password.ts";
import { userLine } from "../../../src/users/user-lines.ts";
import { launchBrowser, ObservedPage, openPage } from "../../support/clients/browser.ts";
import { ask } from "../../support/command.ts";
import { Cluster, type NodeProcess } from "../../support/processes/node-process.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { type Nginx, startNginx } from "../../support/servers/nginx.ts";

const folder = mkdtempSync(join(tmpdir(), "ringcache-nginx-"));
const cluster = new Cluster(join(folder, "store"), ["--partitions", "8"]);
let open: NodeProcess;
let nginx: Nginx;
let browser: Browser;

const at = (host: string, path: string): string => `http://${host}:${nginx.port}${path}`;

beforeAllWith(["nginx", "chromium"], async () => {
  const users = join(folder, "users");
  const rights = { role: "admin", keys: ["*"], channels: [] } as const;
  writeFileSync(users, userLine("ops", rights, await hashOf(Buffer.from("s3cret"))));
  open = await cluster.start("open", { args: ["--host", "cache.test"] });
  const closed = await cluster.start("closed", { args: ["--users", users, "--platform", "other"] });
  nginx = await startNginx(
    `location /cache/ { proxy_pass http://127.0.0.1:${open.httpPort}/; }
      location /bare { rewrite ^/bare/?(.*)$ /$1 break; proxy_pass http://127.0.0.1:${open.httpPort}; }
      location /a/one/ { proxy_pass http://closed/; }
      location /a/two/ { proxy_pass http://closed/; }
      location = /page { default_type text/html; return 200 "<title>Another site</title>"; }
      location / { if ($host != root) { return 404; } proxy_pass http://127.0.0.1:${open.httpPort}/; }`,
    `upstream closed { server 127.0.0.1:${closed.httpPort}; }`,
  );
  // Names other than localhost aren't secure origins, so their requests have no `Sec-Fetch-Site`.
  browser = await launchBrowser(["--host-resolver-rules=MAP * 127.0.0.1", "--no-proxy-server"]);
});
afterAll(async () => {
  await Promise.all([browser?.close(), nginx?.stop(), cluster.end()]);
  rmSync(folder, { recursive: true });
});

async function deleteInBrowser(page: Page, key: string): Promise<void> {
  page.on("dialog", (dialog) => dialog.accept());
  await page.getByLabel("Key or pattern").fill(key);
  await page.keyboard.press("Enter");
  const [response] = await Promise.all([
    page.waitForResponse(/\/keys\/delete/),
    page.getByRole("button", { name: "Delete", exact: true }).click(),
  ]);
  expect(await response.json()).toMatchObject({ deleted: true });
}

test.each([
  ["root", "/"],
  ["localhost", "/cache/"],
  ["proxy", "/cache"],
  ["cache.test", "/bare"],
])("the dashboard at %s%s loads, receives events and deletes a key", async (host, path) => {
  await open.http.set(host, "v");
  const { page, problems } = await openPage(browser, at(host, path));
  onTestFinished(() => page.context().close());
  const base = at(host, path.replace(/\/?$/, "/"));
  expect(page.url()).toBe(base);
  // The browser may have requested assets before the page added the slash.
  if (path === "/bare") problems.length = 0;
  await deleteInBrowser(page, host);
  expect(await page.evaluate("document.querySelector('h1 img').naturalWidth")).toBeGreaterThan(0);
  const { servers } = await page.evaluate<{ servers: { url: string }[] }>(
    "fetch('openapi.json').then((response) => response.json())",
  );
  expect(new URL(servers[1]!.url, `${base}openapi.json`).href).toBe(base);
  expect(problems).toEqual([]);
});

test("a user signs in and out below a path, and the cookie stays within that path", async () => {
  const context = await browser.newContext();
  onTestFinished(() => context.close());
  const { page, problems } = new ObservedPage(await context.newPage());
  const cookiePaths = async (): Promise<string[]> => (await context.cookies()).map(({ path }) => path).sort();
  await ask(["set", "k", "v", "--url", at("127.0.0.1", "/a/one"), "--user", "ops:s3cret"]);
  for (const path of ["/a/one/", "/a/two/"]) {
    await page.goto(at("any.test", path));
    await page.getByLabel("Name").fill("ops");
    await page.getByLabel("Password").fill("s3cret");
    await page.keyboard.press("Enter");
    await page.locator("#connection", { hasText: "Live" }).waitFor();
  }
  expect(await cookiePaths()).toEqual(["/a/one", "/a/two"]);
  await deleteInBrowser(page, "k");
  await page.getByRole("button", { name: "Sign out ops" }).click();
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
  expect(await cookiePaths()).toEqual(["/a/one"]);
  expect(problems).toEqual([]);
});

test.each([
  ["another site", "other", "proxy"],
  ["another secure origin", "other.localhost", "localhost"],
  ["a name that was rebound to the proxy", "rebound.test", "rebound.test"],
])("a page of %s can't write, with or without the dashboard's header", async (_, from, to) => {
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  await page.goto(at(from, "/page"));
  await page.evaluate(`(async () => {
    for (const mode of ["cors", "no-cors", "same-origin"])
      for (const referrerPolicy of ["origin", "no-referrer"])
        for (const headers of [{}, { "X-Requested-With": "ringcache" }]) {
          const init = { method: "POST", body: '{"key":"forged","value":"v"}', mode, referrerPolicy, headers };
          await fetch("${at(to, "/cache/set")}", init).catch(() => {});
        }
  })()`);
  expect((await open.http.request("GET", "/get?key=forged")).status).toBe(404);
});

test.each(["/cache", "/cache/"])("client commands work with the URL path %s", async (path) => {
  const backup = join(folder, `backup-${path.length}`);
  for (const [args, printed] of [
    [["set", "a/b", "value"], ""],
    [["keys", "a/*"], "a/b"],
    [["owner", "a/b"], "open"],
    [["status"], "open"],
    [["backup", backup], ""],
    [["del", "a/b"], ""],
    [["restore", backup], ""],
    [["get", "a/b"], "value"],
  ] as const) {
    const { code, stdout, stderr } = await ask([...args, "--url", at("127.0.0.1", path)]);
    expect([args, code, stdout], stderr).toEqual([args, 0, expect.stringContaining(printed)]);
  }
});

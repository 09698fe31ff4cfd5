/** `ringcache dashboard` in Chromium, for a cluster of application processes that open no HTTP port. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { KeyPage } from "../../../src/http/keys/browse.ts";
import type { Cache } from "../../../src/index.ts";
import type { StatusReport } from "../../../src/reports/report.ts";
import { hashOf } from "../../../src/users/password.ts";
import { userLine } from "../../../src/users/user-lines.ts";
import { TestAuthority } from "../../support/certificates.ts";
import { launchBrowser, ObservedPage, openPage } from "../../support/clients/browser.ts";
import { ask } from "../../support/command.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";
import { Application, Dashboard, fetchWithToken } from "./application.ts";

const phone = { viewport: { width: 390, height: 844 }, deviceScaleFactor: 2, hasTouch: true, isMobile: true };
const near = { maxMemory: "8mb" };
let nats: NatsServer;
let cluster: Cluster;
let browser: Browser;
let member: Application;
let client: Application;
let url: string;

function application(options: Record<string, unknown>): Promise<Application> {
  return cluster.add(new Application({ coordination: nats.url, ...options })).run();
}

function dashboard(...args: string[]): Dashboard {
  const program = cluster.add(new Dashboard(nats.url, args));
  onTestFinished(async () => void (await program.kill()));
  return program;
}

async function json<T>(path: string, base = url): Promise<T> {
  return (await (await fetchWithToken(base, path)).json()) as T;
}

/** Opens a page. When the test ends, closes it and checks that it logged no errors. */
async function visit(address = url, options = {}): Promise<ObservedPage> {
  const watched = await openPage(browser, address, options);
  watched.page.on("dialog", (dialog) => dialog.accept());
  onTestFinished(async () => {
    await watched.page.close();
    expect(watched.problems).toEqual([]);
  });
  return watched;
}

async function press(page: Page, name: string): Promise<void> {
  await page.getByRole("button", { name, exact: true }).click();
  await page.locator("#keys .notice", { hasNotText: "Loading" }).waitFor({ state: "attached" });
}

/** Resolves with the listed keys and their state labels. */
async function search(page: Page, text: string, state = "any"): Promise<string[]> {
  await page.getByLabel("Key or pattern").fill(text);
  await page.getByLabel("Entries").selectOption(state);
  await press(page, "Search");
  return (await page.locator("#key-list tbody th").allTextContents()).sort();
}

/** Hits, near-cache hits, stale reads, misses and loads. */
function totals(page: Page, namespace: string): Promise<string[]> {
  const row = page.locator("#namespaces tbody tr", { has: page.getByText(namespace, { exact: true }) });
  const names = ["Hits", "Near-cache hits", "Stale reads", "Misses", "Loads"];
  return row.locator(names.map((name) => `[data-name="${name}"]`).join()).allTextContents();
}

beforeAll(async () => {
  [nats, browser] = await Promise.all([startNatsServer(), launchBrowser()]);
  cluster = new Cluster(nats.url);
  member = await application({ node: "web-1", near });
  await application({ node: "web-2" });
  client = await application({ node: "job-1", role: "client", near });
  await member.run((cache) => cache.node.ring.waitForPartitions());
  url = await cluster.add(new Dashboard(nats.url)).url();
});

afterAll(async () => {
  await browser?.close();
  await cluster.end();
  await nats.stop();
});

test("ringcache dashboard shows the cluster without taking partitions or a member id, or changing the map", async () => {
  await expect.poll(() => json("/status")).toMatchObject({ unsettled_partitions: 0 });
  const { epoch } = await json<StatusReport>("/status");
  const second = dashboard();
  const { page } = await visit(await second.url());
  expect(await page.locator(".badge .name").allTextContents()).toEqual(["web-1", "web-2"]);
  const generated = expect.stringMatching(/^dashboard-.*-[0-9a-f]{8}$/);
  await expect
    .poll(async () => (await page.locator("#clients tbody th").allTextContents()).sort())
    .toEqual([generated, generated, "job-1"]);
  await page.close();
  second.signal("SIGINT");
  expect((await second.exited).code).toBe(0);
  expect(second.stdout + second.stderr).toMatch(
    /^The dashboard of the cluster "cache-platform": \S+\nCtrl-C stops it.\n$/,
  );
  expect((await json<StatusReport>("/status")).epoch).toBe(epoch);
  expect((await ask(["dashboard", "--help"])).stdout).toMatch(/default\s+127\.0\.0\.1:8090/);
});

test("the dashboard sums the SQL statements of createCache and sharedCache, and shows them as text", async () => {
  const direct = await application({ platform: "sql", partitions: 8 });
  const shared = await application({
    platform: "sql",
    partitions: 8,
    role: "client",
    entryPoint: "sharedCache",
  });
  for (const one of [direct, shared]) await one.run((cache) => cache.get("k"));
  const address = await dashboard("--platform", "sql").url();
  const watched = await visit(address);
  await watched.page.locator("#namespaces table").waitFor();
  expect(await watched.page.locator("#statements").count()).toBe(0);
  for (const one of [direct, shared])
    await one.run((cache) => {
      const tables = ["public.products (id)", "public.categories"];
      const statements = [
        {
          statement: 'TABLE\n"<img>"',
          calls: 1,
          hits: 0,
          hit_rate: 0,
          saved_ms: 0,
          tables: [],
          reason: "<img> is a view",
        },
        {
          statement: "SELECT".padEnd(1_000, " name,"),
          calls: 800,
          hits: 600,
          hit_rate: 0.75,
          saved_ms: 900,
          tables,
        },
      ];
      const { host } = Object(cache)[Symbol.for("ringcache.queryBackend")](Infinity);
      host.queryCaches.add({ status: () => ({ statements, warnings: [] }), close() {} });
    });
  await expect
    .poll(() => watched.page.locator("#statements tbody tr > *").allTextContents())
    .toEqual([
      ...[
        expect.stringMatching(/^SELECT/),
        "1,600",
        "75 %",
        "1.8 s",
        "public.products (id), public.categories",
        "–",
      ],
      ...['TABLE "<img>"', "2", "0 %", "0 ms", "–", "<img> is a view"],
    ]);
  await watched.screenshot("statements", true);

  // The node's thread answers for a blocked application.
  await shared.run(() => setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)));
  const report = await json("/namespaces", address);
  await shared.kill();
  expect(report).toMatchObject({ missing_nodes: [], statements: [{ calls: 1_600 }, { calls: 2 }] });
});

test("without a cluster, the dashboard says what it waits for, then serves one that starts, and its successor", async () => {
  const hint = /waiting for a member of the cluster \\?"later\\?"\. .* --platform and --coordination/;
  const impatient = dashboard("--platform", "later", "--start-timeout", "1s");
  expect((await impatient.exited).code).toBe(1);
  expect(impatient.stderr).toMatch(hint);
  const waiting = dashboard("--platform", "later");
  await waiting.until(
    () => hint.exec(waiting.stdout) ?? undefined,
    "the dashboard reports what it is waiting for",
    30_000,
  );
  const first = await application({ platform: "later", node: "first", partitions: 8 });
  const { page } = await visit(await waiting.url());
  await page.locator('.badge[data-node="first"]').waitFor();
  await first.run((cache) => cache.close());
  const second = await application({ platform: "later", node: "second", partitions: 8 });
  await second.run((cache) => cache.set("k", "again"));
  await page.locator('.badge[data-node="second"]').waitFor();
  await search(page, "k");
  expect(await page.locator("pre").textContent()).toBe('"again"');
  await second.kill();
});

test("the dashboard enforces --users over TLS", async () => {
  const [authority, folder] = [await TestAuthority.create(), mkdtempSync(join(tmpdir(), "ringcache-users-"))];
  onTestFinished(() => authority.remove().then(() => rmSync(folder, { recursive: true })));
  const [{ cert, key }, hash] = await Promise.all([authority.make(), hashOf(Buffer.from("s3cret"))]);
  const line = (name: string, keys: string): string =>
    userLine(name, { role: "read", keys: [keys], channels: [] }, hash);
  writeFileSync(join(folder, "users"), `${line("ann", "*")}\n${line("shop", "shop:*")}\n`);
  const secure = await dashboard(
    "--users",
    join(folder, "users"),
    "--tls-cert",
    cert,
    "--tls-key",
    key,
  ).url();
  expect(secure).toMatch(/^https:\/\/127\.0\.0\.1:/);
  const { page } = new ObservedPage(await browser.newPage({ ignoreHTTPSErrors: true }));
  onTestFinished(() => page.close());
  const get = (path: string, user: string): ReturnType<Page["request"]["get"]> =>
    page.request.get(secure + path, { headers: { authorization: `Basic ${btoa(`${user}:s3cret`)}` } });
  await member.run((cache) => cache.set("private", 1));
  expect((await page.request.get(`${secure}namespaces`)).status()).toBe(401);
  expect((await get("namespaces", "shop")).status()).toBe(403);
  expect(await (await get("keys?key=private&state=any", "shop")).json()).toEqual({ keys: [], cursor: 0 });
  expect(await (await get("keys?key=private&state=any", "ann")).json()).toMatchObject({
    keys: [{ key: "private" }],
  });
  await page.goto(secure);
  await page.getByLabel("Name").fill("ann");
  await page.getByLabel("Password").fill("s3cret");
  await page.keyboard.press("Enter");
  await page.locator('.badge[data-node="web-1"]').waitFor();
});

test("the dashboard requires the token in its link, and accepts no other dashboard's", async () => {
  await member.run((cache) => cache.set("session:1", "private"));
  const path = "/entries/session:1";
  expect(await json(path)).toBe("private");
  const other = await dashboard().url();
  const body = JSON.stringify({ user: "default", password: new URL(other).hash.slice("#token=".length) });
  const session = (await (await fetch(new URL("/login", other), { method: "POST", body })).json()) as {
    token: string;
  };
  expect(session).toMatchObject({ token: expect.any(String) });
  const refused = [
    fetch(new URL(path, url)),
    fetch(new URL("/keys", url)),
    fetchWithToken(new URL(new URL(other).hash, url), path),
    fetch(new URL(path, url), { headers: { authorization: `Bearer ${session.token}` } }),
  ];
  for (const response of refused) expect((await response).status).toBe(401);
  await member.run((cache) => cache.delete("session:1"));

  const page = await browser.newPage();
  onTestFinished(() => page.close());
  await page.goto(new URL("/", url).href);
  await page.getByText("open the link that it has printed").waitFor();
  await page.goto(url);
  await page.locator("#connection", { hasText: "Live" }).waitFor();
  expect(page.url()).not.toContain("token");
});

test("hits, near-cache hits, stale reads and loads per namespace equal a known load of members and clients", async () => {
  const load = async (cache: Cache<unknown>): Promise<void> => {
    const { nodeId } = cache.node;
    const [products, prices] = [cache.namespace("products"), cache.namespace("prices")];
    // 10 loads, 990 hits and 5 more misses.
    for (let i = 0; i < 1_000; i++) await products.getOrSet(`${nodeId}-${i % 10}`, () => i);
    for (let i = 0; i < 5; i++) await products.get("none");
    // One stale read, which loads in the background.
    await prices.set(nodeId, 1, { ttl: "1h", stale: "1h" });
    await prices.expire(nodeId);
    await prices.getOrSet(nodeId, () => 2, { revalidate: "background" });
    // More than the ten that a sample holds.
    for (let i = 0; i < 12; i++) await cache.namespace(`rare-${i}`).get("none");
    console.log(`near hits: ${cache.node.snapshot().near.hits}.`);
  };
  const plain = await application({ role: "client" });
  const all = await Promise.all([member, client, plain].map((one) => one.run(load)));
  const nearHits = all.map(({ stdout }) => Number(/near hits: (\d+)/.exec(stdout)![1]));
  expect(nearHits.map(Math.sign)).toEqual([1, 1, 0]);
  const sum = (nearHits[0]! + nearHits[1]!).toLocaleString("en");
  const watched = await visit();
  const { page } = watched;
  await expect.poll(() => totals(page, "products")).toEqual(["2,970", sum, "0", "45", "30"]);
  await expect.poll(() => totals(page, "prices")).toEqual(["0", "0", "3", "0", "3"]);
  for (let i = 0; i < 12; i++)
    await expect.poll(() => totals(page, `rare-${i}`)).toEqual(["0", "0", "0", "3", "0"]);
  // The dashboards that earlier tests killed are listed as unreachable until they are declared dead.
  await expect.poll(() => page.locator("#namespaces .notice").allTextContents()).toEqual([]);
  await watched.screenshot("applications", true);
  await client.run(async (cache) => {
    const flags = cache.namespace("flags");
    await flags.set("on", true);
    let reads = 0;
    for (; flags.peek("on") === undefined; reads++) await flags.get("on");
    console.log(`reads: ${reads}.`, await cache.node.metrics());
  });
  const reads = Number(/reads: (\d+)/.exec(client.stdout)![1]);
  await expect.poll(() => totals(page, "flags")).toEqual([String(reads + 1), "1", "0", "0", "0"]);
  expect(client.stdout).toContain('ringcache_namespace_near_hits_total{namespace="flags"} 1\n');
  // A stalled process is listed as unreachable until its lease expires and it leaves the cluster.
  plain.signal("SIGSTOP");
  await expect.poll(() => totals(page, "products")).toEqual(["1,980", sum, "0", "30", "20"]);
  await plain.kill();
});

test("the key browser finds and labels stale and negative entries, which the API hides by default", async () => {
  await client.run(async (cache) => {
    const users = cache.namespace("users");
    await users.set("fresh", "Ann", { ttl: "1h", stale: "1h" });
    await users.set("old", "Bob", { ttl: "1ms", stale: "1h" });
    await users.set("gone", "Cat", { ttl: "1ms" });
    await users.getOrSet("nobody", () => undefined, { negativeTtl: "1h" });
    while ((await users.has("old")) || (await users.has("gone")));
  });
  const watched = await visit();
  const { page } = watched;
  const details = page.locator("#key-details");
  expect(await search(page, "users:*", "stale")).toEqual(["users:oldstale"]);
  expect(await search(page, "users:*", "negative")).toEqual(["users:nobodynegative"]);
  expect(await search(page, "users:*", "fresh")).toEqual(["users:fresh"]);
  expect(await search(page, "users:*")).toEqual(["users:fresh", "users:nobodynegative", "users:oldstale"]);
  await press(page, "users:old");
  expect(await details.locator(".entry-state").textContent()).toBe("stale");
  expect(await details.textContent()).toMatch(/expired, kept (1 h|5\d min).*This entry has expired.*"Bob"$/s);
  expect(await page.getByLabel("New TTL").count()).toBe(0);
  await watched.screenshot("stale", true);
  await search(page, "users:nobody");
  expect(await details.locator(".entry-state").textContent()).toBe("negative");
  expect(await details.textContent()).toContain("The factory found no value");
  expect(await details.locator("pre").count()).toBe(0);
  expect((await json<KeyPage>("/keys?match=users:*")).keys.map(({ key }) => key)).toEqual(["users:fresh"]);
  expect(await json(`/keys/value?id=${Buffer.from("users:old").toString("hex")}`)).toEqual({ found: false });
  expect(await json("/keys?state=old")).toMatchObject({ error: { code: "FIELD_INVALID" } });
  await press(page, "Delete");
  expect(await page.locator("#keys .notice").textContent()).toBe("Key deleted.");
  expect(await search(page, "users:*")).toEqual(["users:fresh", "users:oldstale"]);
});

test("structured values are shown as text, even if compressed, huge or damaged", async () => {
  await client.run(async (cache) => {
    const order: Record<string, unknown> = {
      id: 12345678901234567890n,
      placed: new Date(0),
      items: new Map([["lamp", 2]]),
      notes: new Set(["<img src=x onerror=alert(1)>\u202e"]),
      weights: Float32Array.of(0.5, 2),
      padding: new Uint8Array(3),
    };
    order.self = order;
    const plain = cache.namespace("orders", { serializer: "structured" });
    const packed = cache.namespace("orders", { serializer: "structured", compress: { aboveBytes: 0 } });
    await plain.set("plain", order);
    await packed.set("packed", [order, "a".repeat(1_000)]);
    await packed.set("huge", new Map(Array.from({ length: 500_000 }, (_, i) => [i, `value ${i}`])));
    // An array that claims four billion elements.
    await cache
      .namespace("orders", { serializer: "bytes" })
      .set("damaged", Buffer.from("c1ff0f41ffffffff0f", "hex"));
  });
  const watched = await visit();
  const { page } = watched;
  const shown = async (key: string): Promise<string> => {
    await search(page, `orders:${key}`);
    return await page.locator("#key-value").innerText();
  };
  const lines = [
    "<ref *1> {",
    "  id: 12345678901234567890n,",
    "  placed: Date(1970-01-01T00:00:00.000Z),",
    '  items: Map(1) { "lamp" => 2 },',
    '  notes: Set(1) { "<img src=x onerror=alert(1)>\\u202e" },',
    "  weights: Float32Array(2) [0.5, 2],",
    "  padding: Uint8Array(3) [0, 0, 0],",
    "  self: [Circular *1]",
    "}",
  ];
  expect(await shown("plain")).toBe(`Structured value.\n${lines.join("\n")}`);
  expect(await page.locator("#keys img").count()).toBe(0);
  await watched.screenshot("structured", true);
  expect(await shown("packed")).toContain(lines.join("\n  "));
  const huge = await shown("huge");
  expect(huge).toMatch(
    /^Structured value. It is too large to show in full: [\d.]+ MiB serialized.\nMap \{\n {2}0 => "value 0",.*…$/s,
  );
  expect(huge.length).toBeLessThan(300_000);
  expect(await shown("damaged")).toMatch(/damaged, or in an unknown format: it ends too early.*c1 ff 0f 41/s);
});

test("the search box looks up an exact key, even one with wildcards, and lists the keys that match a pattern", async () => {
  await member.run((cache) =>
    cache.setMany(["page[1]", "page1", "page2", `long?${"g".repeat(2_000)}`].map((key) => [key, key.length])),
  );
  const { page } = await visit();
  expect(await page.getByRole("textbox").count()).toBe(1);
  expect(await search(page, "page?")).toEqual(["page1", "page2"]);
  expect(await search(page, "page[1]")).toEqual(["page1", "page[1]"]);
  expect(await page.locator("#key-details").textContent()).toMatch(
    /^page\[1\].*Slot.*Partition.*Replicas on.*7$/s,
  );
  await search(page, `long?${"g".repeat(2_000)}`);
  expect(await page.locator("pre").textContent()).toBe("2005");
  await search(page, "page");
  const { partition } = await json<{ partition: number }>("/owner?key=page");
  expect(await page.locator("#keys dl").textContent()).toMatch(
    new RegExp(`not found.*Partition${partition}Owner`),
  );
  await search(page, "page[3]");
  expect(await page.locator("#keys dl").count()).toBe(0);
  await page.getByLabel("Database").selectOption("1");
  await search(page, "page1");
  expect(await page.locator("#keys dl").textContent()).toContain("not found");
});

test.each([
  ["phone", phone],
  ["tablet", { ...phone, viewport: { width: 820, height: 700 } }],
  ["laptop", { ...phone, isMobile: false, viewport: { width: 1100, height: 640 } }],
])("on a %s, a tapped key's value opens within view", async (name, device) => {
  await member.run((cache) =>
    cache.setMany(Array.from({ length: 30 }, (_, i) => [`cart:${i}`, { cart: i }])),
  );
  const watched = await visit(url, device);
  const { page } = watched;
  const isValueSeen = `(() => {
    const value = document.querySelector("pre");
    const { left, top, bottom } = value.getBoundingClientRect();
    return [top + 5, bottom - 5].every((y) => document.elementFromPoint(left + 20, y) === value);
  })()`;
  await search(page, "cart:*");
  for (const row of [0, 19]) {
    const button = page.locator("#key-list tbody button").nth(row);
    await button.tap();
    await page
      .locator("#key-details h3")
      .getByText((await button.textContent())!, { exact: true })
      .waitFor();
    expect(await page.evaluate(isValueSeen)).toBe(true);
    await watched.screenshot(`tapped-${name}-${row}`);
    await page.getByRole("button", { name: "Close" }).tap();
    await page.locator("#key-details").waitFor({ state: "detached" });
  }
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(device.viewport.width);
  await search(page, "cart:7");
  await expect.poll(() => page.evaluate(isValueSeen)).toBe(true);
  await watched.screenshot(`applications-${name}`, true);
});

/** The dashboard with fifty nodes. */
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { defaultNodeConfig } from "../../../src/config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../../src/coordination/memory.ts";
import { dashboardPages } from "../../../src/dashboard/pages.ts";
import { Code, ofKey } from "../../../src/engine/keyspace/operation.ts";
import { type HttpApi, startHttp } from "../../../src/http/server.ts";
import { CacheNode } from "../../../src/node/node.ts";
import { MemoryTransport } from "../../../src/peers/memory-transport.ts";
import type { ClusterReport } from "../../../src/reports/report.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { launchBrowser, type ObservedPage, openPage, whenHolds } from "../../support/clients/browser.ts";
import { eventually } from "../../support/processes/node-process.ts";

const count = 50;
/** Too many for the diagram to label each one. */
const partitions = 128;

const nodes = new Map<string, CacheNode>();
let http: HttpApi | undefined;
let browser: Browser | undefined;
let watched: ObservedPage;
let url: string;
let load: NodeJS.Timeout;

/** All nodes run in this process on an in-memory network, because fifty nodes need 2,450 connections. */
async function startAll(): Promise<void> {
  const store = new MemoryStore(runtime);
  const transport = new MemoryTransport(runtime);
  const start = async (node: string): Promise<void> => {
    const own = {
      node,
      partitions,
      maxMemoryBytes: 8 * 1024 * 1024,
      peerHost: "127.0.0.1",
      advertiseHost: "127.0.0.1",
    };
    // No replicas, because replication among fifty nodes isn't what is being tested.
    const config = { ...defaultNodeConfig, ...own, backups: 0, heartbeatMs: 8_000, leaseMs: 120_000 };
    const coordination = new MemoryCoordination(store);
    nodes.set(node, await CacheNode.start({ config, coordination, runtime, transport, log: silentLog }));
  };
  const ids = Array.from({ length: count }, (_, i) => `node-${String(i + 1).padStart(2, "0")}`);
  await Promise.all(ids.map(start));
}

/** Gives each node a different request rate, for the plots. */
function work(): void {
  for (const [id, node] of nodes) {
    for (let i = 0; i < 1 + (Number(id.slice(-2)) % 7); i++) {
      const key = Buffer.from(`key ${Math.floor(Math.random() * 2_000)}`);
      node.execute(ofKey(Code.get, key), () => {});
    }
  }
}

beforeAll(async () => {
  [browser] = await Promise.all([launchBrowser(), startAll()]);
  const service = nodes.get("node-01")!;
  const isWhole = ({ members, unsettled_partitions }: ReturnType<CacheNode["status"]>): boolean =>
    members.length === count &&
    members.every((member) => member.partitions >= Math.floor(partitions / count)) &&
    unsettled_partitions === 0;
  await eventually(async () => service.status(), isWhole, "every node owns its share of partitions", 240_000);
  http = await startHttp({
    host: "127.0.0.1",
    port: 0,
    service,
    log: silentLog,
    runtime,
    // The build copies the page's libraries there.
    pages: dashboardPages(new URL("../../../dist/dashboard/page/", import.meta.url)),
  });
  url = `http://127.0.0.1:${http.port}`;
  load = setInterval(work, 500);
  watched = await openPage(browser, url);
}, 360_000);

afterAll(async () => {
  clearInterval(load);
  await browser?.close();
  await http?.close();
  await Promise.all([...nodes.values()].map((node) => node.close()));
});

test("the dashboard shows fifty nodes with distinct badges, from a report of less than 100 kB", async () => {
  const { page } = watched;
  const text = await (await fetch(`${url}/cluster`)).text();
  expect(text.length).toBeLessThan(100_000);
  expect(await page.locator(".badge").count()).toBe(count);
  expect(await page.locator("#nodes tbody tr").count()).toBe(count);
  // Each owner has one arc for every range of adjacent partitions that it owns.
  const { table } = JSON.parse(text) as ClusterReport;
  const drawn = await page.evaluate<Record<string, number>>(`Object.fromEntries(
    [...document.querySelectorAll(".owners [data-node]")].map((group) =>
      [group.dataset.node, group.querySelector("path").getAttribute("d").split("Z").length - 1]))`);
  const chunks: Record<string, number> = {};
  table.owners.forEach((owner, p) => {
    const id = table.members[owner]!.id;
    if (table.owners[p - 1] !== owner) chunks[id] = (chunks[id] ?? 0) + 1;
  });
  expect(drawn).toEqual(chunks);
  // Each node has a unique combination of hue and pattern, and a unique number.
  const looks = await page.evaluate<string[]>(`[...document.querySelectorAll(".badge")].map((badge) =>
    badge.querySelector(".body").getAttribute("class") + badge.querySelector(".body-pattern").getAttribute("fill"))`);
  expect(new Set(looks).size).toBe(count);
  const numbers = await page.locator(".badge .number").allTextContents();
  expect(new Set(numbers).size).toBe(count);
  await watched.screenshot("fifty-nodes", true);
});

test("with fifty nodes, the dashboard redraws only changes, responds to hovering, and shows a node's death", async () => {
  const { page } = watched;
  await page.locator("#ring").scrollIntoViewIfNeeded();
  for (const id of ["node-07", "node-33"]) {
    await page.locator(`.badge[data-node="${id}"]`).hover();
    await whenHolds(page, `document.querySelector(".middle").textContent.startsWith("${id}")`);
  }
  // The diagram has a few hundred elements, and new samples alone don't redraw partitions.
  const elements = "document.querySelectorAll('#ring *').length";
  expect(await page.evaluate<number>(elements)).toBeLessThan(2_000);
  await page.evaluate(`(async () => {
    // Of fifty nodes some measure something else each time.
    const shown = () => document.querySelector("#nodes tbody").textContent;
    const partitions = [...document.querySelectorAll(".owners *")];
    for (let samples = 0; samples < 2; samples++) {
      const before = shown();
      while (shown() === before) await new Promise((resolve) => setTimeout(resolve, 10));
    }
    if (!partitions.every((element) => element.isConnected)) throw new Error("the ring was drawn anew");
  })()`);
  const gone = whenHolds(
    page,
    `document.querySelectorAll(".badge:not(.dead)").length === ${count - 1} &&
     /node-21 died/.test(document.querySelector("#events").textContent) &&
     /of node-21 lost/.test(document.querySelector("#events").textContent)`,
  );
  const dead = nodes.get("node-21")!;
  nodes.delete("node-21");
  await dead.close();
  await gone;
  expect(watched.problems).toEqual([]);
  await watched.screenshot("fifty-without-one");
});

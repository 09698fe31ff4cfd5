/** Lists the public names of the built checkout. Types and library options are in `tests/package/public-api.txt`. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { errorTable } from "../../../src/base/errors.ts";
import { commands, options } from "../../../src/cli/args/options.ts";
import { logEvents } from "../../../src/telemetry/log-events.ts";
import { metrics } from "../../../src/telemetry/metrics/table.ts";
import { eventually } from "../../support/processes/node-process.ts";
import { checkout, connect, type DevCluster, startDev } from "./dev-cluster.ts";

/** Sorted lines such as `flag --node start` or `field /status.members[].id`. */
export async function currentSurface(): Promise<string[]> {
  const dev = await startDev(checkout);
  const lists = await Promise.all([
    exportNames(),
    tableNames(),
    routesOf(dev),
    fieldsOf(dev),
    redisCommandsOf(dev),
  ]);
  return [...new Set(lists.flat())].sort();
}

async function exportNames(): Promise<string[]> {
  const { exports } = JSON.parse(readFileSync(join(checkout, "package.json"), "utf8"));
  const lines: string[] = [];
  for (const [entry, conditions] of Object.entries(exports)) {
    if (entry === "./package.json") continue;
    const module = await import(join(checkout, importTargetOf(conditions)));
    for (const name of Object.keys(module)) lines.push(`export ringcache${entry.slice(1)} ${name}`);
  }
  return lines;
}

function importTargetOf(target: unknown): string {
  if (typeof target === "string") return target;
  const conditions = target as Record<string, unknown>;
  return importTargetOf(conditions.import ?? conditions.default);
}

function tableNames(): string[] {
  return [
    ...Object.keys(commands).map((name) => `command ${name}`),
    ...Object.entries(options).flatMap(([name, option]) => [
      ...option.commands.map((command) => `flag --${name} ${command}`),
      ...(option.env ? [`env ${option.env}`] : []),
    ]),
    ...Object.entries(errorTable).map(([code, { status }]) => `error ${code} ${status}`),
    ...Object.entries(logEvents).flatMap(([event, { fields }]) => [
      `log ${event}`,
      ...Object.keys(fields).map((field) => `log ${event} ${field.replace("?", "")}`),
    ]),
    ...metrics.flatMap(({ name, type, labels = [] }) => [
      `metric ${name} ${type}`,
      ...labels.map((label) => `label ${name} ${label}`),
    ]),
  ];
}

/** Probes each documented path with an unsupported method: the reply lists the supported ones, and nothing is executed. */
async function routesOf({ url }: DevCluster): Promise<string[]> {
  const page = readFileSync(join(checkout, "docs/reference/http.md"), "utf8");
  const lines: string[] = [];
  for (const [, path] of page.matchAll(/^\| `[A-Z]+ (\/[\w/]*)/gm)) {
    const response = await fetch(url + path, { method: "PATCH" });
    await response.arrayBuffer();
    for (const method of response.headers.get("allow")?.split(", ") ?? [])
      lines.push(`route ${path} ${method}`);
  }
  return lines;
}

const requests: readonly [path: string, init?: RequestInit][] = [
  ["/set", { method: "POST", body: '{"key":"k","value":"v","ttl":3600}' }],
  ["/get?key=k"],
  ["/get"],
  ["/owner?key=k"],
  ["/lookup?key=k"],
  ["/delete?key=k", { method: "DELETE" }],
  ["/rebalance", { method: "POST" }],
  ["/stats"],
  ["/status"],
  ["/health"],
  ["/ready"],
  ["/cluster"],
];
/** Fields whose content depends on timing. */
const volatile = /\.(events|hot_keys)$/;

async function fieldsOf({ url }: DevCluster): Promise<string[]> {
  const ask = async (path: string, init?: RequestInit): Promise<string[]> =>
    pathsOf(await (await fetch(url + path, init)).json(), `field ${path.split("?")[0]}`);
  await eventually(
    () => ask("/ready"),
    (paths) => paths.includes("field /ready.ready"),
    "readiness",
  );
  await eventually(
    () => ask("/cluster"),
    (paths) => paths.includes("field /cluster.samples.node-1"),
    "a sample",
  );
  const lists: string[][] = [];
  for (const [path, init] of requests) lists.push(await ask(path, init));
  return lists.flat();
}

function pathsOf(value: unknown, path: string): string[] {
  if (typeof value !== "object" || value === null || volatile.test(path)) return [];
  if (Array.isArray(value)) return value.flatMap((item) => pathsOf(item, `${path}[]`));
  return Object.entries(value).flatMap(([name, item]) => [
    `${path}.${name}`,
    ...pathsOf(item, `${path}.${name}`),
  ]);
}

async function redisCommandsOf(dev: DevCluster): Promise<string[]> {
  const names = (await connect(dev).command("LIST")) as string[];
  return names.map((name) => `redis ${name}`);
}

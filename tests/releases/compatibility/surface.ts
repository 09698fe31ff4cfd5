/** Lists the public names of a built checkout or release. Types and library options are in `released-types.ts`. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/processes/node-process.ts";
import { connect, type DevCluster, startDev } from "./dev-cluster.ts";

/** Sorted lines such as `flag --node start` or `field /status.members[].id`. */
export async function surfaceOf(folder: string): Promise<string[]> {
  const dev = await startDev(folder);
  const lists = await Promise.all([
    exportsOf(folder),
    tablesOf(folder),
    routesOf(folder, dev),
    fieldsOf(dev),
    redisCommandsOf(dev),
  ]);
  return [...new Set(lists.flat())].sort();
}

async function exportsOf(folder: string): Promise<string[]> {
  const { exports } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const lines: string[] = [];
  for (const [entry, conditions] of Object.entries(exports)) {
    if (entry === "./package.json") continue;
    const module = await import(join(folder, importTargetOf(conditions)));
    for (const name of Object.keys(module)) lines.push(`export ringcache${entry.slice(1)} ${name}`);
  }
  return lines;
}

function importTargetOf(target: unknown): string {
  if (typeof target === "string") return target;
  const conditions = target as Record<string, unknown>;
  return importTargetOf(conditions.import ?? conditions.default);
}

async function tablesOf(folder: string): Promise<string[]> {
  // Today's path, then that of 0.1.0 and 0.2.0.
  const load = (...files: string[]) =>
    import(files.map((file) => join(folder, "src", file)).find(existsSync)!);
  const { commands, options }: typeof import("../../../src/cli/args/options.ts") = await load(
    "cli/args/options.ts",
    "cli/options.ts",
  );
  const { errorTable }: typeof import("../../../src/base/errors.ts") = await load(
    "base/errors.ts",
    "errors.ts",
  );
  const { logEvents }: typeof import("../../../src/telemetry/log-events.ts") = await load(
    "telemetry/log-events.ts",
    "log-events.ts",
  );
  const { metrics }: typeof import("../../../src/telemetry/metrics/table.ts") = await load(
    "telemetry/metrics/table.ts",
    "metrics/table.ts",
  );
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
async function routesOf(folder: string, { url }: DevCluster): Promise<string[]> {
  // Up to 0.6.0, the manual had no subfolders.
  const paths = ["reference", "."].map((section) => join(folder, "docs", section, "http.md"));
  const page = readFileSync(paths.find((path) => existsSync(path))!, "utf8");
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

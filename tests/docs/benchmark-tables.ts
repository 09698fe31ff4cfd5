/** The manual's tables of benchmark results, from `bench/results.json`. */
import { textOf } from "../../site/pages.ts";

type Case = readonly [value: number, baseline: number, ratio: number, unit: string];
type Labels = Readonly<Record<string, string>>;

const { machine, runs } = JSON.parse(textOf("bench/results.json"));

function caseOf(bench: string, name: string): Case {
  const found = runs[bench].cases[name];
  if (found === undefined) throw new Error(`bench/results.json has no case "${name}" of ${bench}`);
  return found;
}

/** Two significant digits, or three after a leading 1, where rounding to two could change a figure by 5%. */
const rounded = (value: number): number =>
  Number(value.toPrecision(value.toExponential().startsWith("1") ? 3 : 2));
const figure = (value: number): string =>
  rounded(value).toLocaleString("en-US", { maximumSignificantDigits: 3 });

/** The quotient of two figures as they are published, so that a reader's division agrees. Above 1, ringcache is better. */
function quotientOf([value, baseline, , unit]: Case): number {
  const quotient = rounded(value) / rounded(baseline);
  return /^([mµ]s|MB)/.test(unit) ? 1 / quotient : quotient;
}

export const ratioOf = (bench: string, name: string): number => quotientOf(caseOf(bench, name));

export const ratioText = (ratio: number): string =>
  ratio >= 10
    ? ratio.toLocaleString("en-US", { maximumSignificantDigits: 2 })
    : ratio.toFixed(ratio < 0.95 ? 2 : 1);

/** `rows` maps each row's label to the argument of `cellsOf`. */
function table(head: string[], rows: Labels, cellsOf: (name: string) => string[]): string {
  const line = (cells: string[]): string => `| ${cells.join(" | ")} |`;
  const lines = Object.entries(rows).map(([label, name]) => line([label, ...cellsOf(name)]));
  return [line(head), `${"|---".repeat(head.length)}|`, ...lines].join("\n");
}

function comparison(bench: string, [corner, ...sides]: string[], rows: Labels): string {
  return table([corner!, ...sides, "Ratio"], rows, (name) => {
    const [value, baseline, , unit] = caseOf(bench, name);
    const suffix = unit.includes("/") ? "" : ` ${unit}`;
    return [figure(value) + suffix, figure(baseline) + suffix, ratioText(ratioOf(bench, name))];
  });
}

function grid(corner: string, rows: Labels, columns: Labels, cellOf: (name: string) => string): string {
  return table([corner, ...Object.keys(columns)], rows, (row) =>
    Object.values(columns).map((column) => cellOf(`${row}: ${column}`)),
  );
}

/** Each row's value is the start of its cases' names. */
const headlineRows: Labels = {
  "100 active users": "4 workers:",
  "100 active users, delayed links": "4 workers: delayed",
  "Visits of ten requests": "visits:",
  "Visits of ten requests, delayed links": "visits: delayed",
  "A crowd of 10,000 users": "10,000 users:",
  "100 users, against bentocache": "tuned baseline:",
  "100 users, eight workers": "8 workers:",
};

export const webRows: Labels = {
  ...headlineRows,
  "100 users, exact rate limit": "exact limit:",
};

export const webColumns: Labels = {
  "p50 latency": "p50",
  "p99 latency": "p99",
  "CPU time": "net CPU per request",
  Throughput: "32 in flight",
};

/** With delayed links, only latency is measured. */
export const isMeasured = (row: string, column: string): boolean =>
  !row.endsWith("delayed") || /^p\d/.test(column);

function webGrid(corner: string, rows: Labels, columns: Labels, cellOf: (name: string) => string): string {
  return table([corner, ...Object.keys(columns)], rows, (row) =>
    Object.values(columns).map((column) => (isMeasured(row, column) ? cellOf(`${row} ${column}`) : "–")),
  );
}

function pair(bench: string, name: string): string {
  const [value, baseline, , unit] = caseOf(bench, name);
  const suffix = unit
    .replace("requests/s", "per s")
    .replace("/request", "")
    .replace(/^(calls|processes|% of a core)$/, "");
  return `${figure(value)} / ${figure(baseline)} ${suffix}`.trimEnd();
}

const webPair = (name: string): string => pair("web", name);

function pairAndRatio(bench: string, name: string): string {
  return `${pair(bench, name)} (${ratioText(ratioOf(bench, name))})`;
}

function queryHeadline(): string {
  const both = (load: string, measure: string): string =>
    ["Vendure", "Payload"]
      .map((name) => ratioText(ratioOf("applications", `${name}, ${load}: ${measure}`)))
      .join(" and ");
  return [
    `When 1% of the requests edit one text column, [two real applications](docs/explanation/benchmarks.md#sql-queries) are ${both("Zipf, local", "mean latency")} times as fast,`,
    `and need ${both("Zipf, local", "database CPU")} times less database CPU time. With mixed writes, the speed ratios are ${both("Zipf, mixed writes", "mean latency")}, and with 10% writes,`,
    `${both("changing table", "throughput")}.`,
  ].join("\n");
}

const withMemory: Labels = { ...webColumns, Memory: "RSS added" };

const fleetLoads: Labels = {
  "3 processes, 1% writes": "sharedCache, 3 processes, 1% writes: CPU per call",
  "8 processes, 1% writes": "sharedCache, 8 processes, 1% writes: CPU per call",
  "8 processes, 10% writes": "sharedCache, 8 processes, 10% writes: CPU per call",
  "8 processes, 1% writes, 32 concurrent calls each": "sharedCache, 8 processes, 32 in flight: CPU per call",
};

const serverLoads: Labels = {
  GET: "three nodes: GET, pipeline 1, against Redis",
  SET: "three nodes: SET EX, pipeline 1, against Redis",
  "GET, pipelined": "three nodes: GET, pipeline 16, against Redis",
  "SET, pipelined": "three nodes: SET EX, pipeline 16, against Redis",
  "GET, pipelined, cluster client": "cluster client: GET, pipeline 16, against Redis",
  "SET, pipelined, cluster client": "cluster client: SET EX, pipeline 16, against Redis",
};

const inBothApplications = (loads: Labels): Labels =>
  Object.fromEntries(
    Object.entries(loads).flatMap(([label, load]) =>
      ["Vendure", "Payload"].map((name) => [`${label}: ${name}`, `${name}, ${load}`]),
    ),
  );

function failoverTable(): string {
  const rows = { Folder: "folder", PostgreSQL: "PostgreSQL", NATS: "NATS" };
  return table(
    ["Coordination store", "Pause after a crash", "An idle node in its first minute"],
    rows,
    (store) =>
      ["failover", "idle"].map((what) => {
        const isBaseline = store === "NATS";
        const [value, baseline, , unit] = caseOf(
          "coordination",
          `${what}: ${isBaseline ? "folder" : store}, against NATS`,
        );
        return `${figure(isBaseline ? baseline : value)} ${unit}`.replace(" %", "%");
      }),
  );
}

const againstRedis = ["ringcache", "Redis"];

function handlersTable(): string {
  return comparison("handlers", ["Calls a second", "ringcache, without a replica", "Redis"], {
    "`handlers`": "handlers, against Redis",
    "`handle()`": "handle(), against Redis",
  });
}

function updatesTable(): string {
  const zipf = "1,000 keys, Zipf exponent 1";
  return comparison("updates", ["", "`update`", "`WATCH`"], {
    "Calls a second on one key": "one key",
    "Slowest call on one key": "one key: slowest call",
    [`Calls a second on ${zipf}`]: zipf,
    "Slowest call on 1,000 keys": `${zipf}: slowest call`,
  });
}

function backedTable(): string {
  const [statements] = caseOf("backed", "statements per 1,000 increments");
  return [
    comparison("backed", ["Increments a second", "ringcache", "`UPDATE`"], {
      "Backed cache": "increments",
      "`cache.increment`, which saves nothing": "increments without a database",
    }),
    `The backed cache sends one statement per ${figure(1_000 / statements)} increments.`,
  ].join("\n\n");
}

function neighboursTables(): string {
  if (runs.neighbours === undefined) return "`npm run bench -- neighbours` prints the figures.";
  const cell = (name: string): string => pair("neighbours", name);
  const rows = {
    "All are calm": "calm, 6 processes",
    "One uses up its quota": "one busy, 6 processes",
    "All use up their quotas": "all busy, 6 processes",
    "One is paused for 2 s in every 4": "one paused, 6 processes",
    "A rolling deployment": "rolling, 6 processes",
    "The same with twelve of 0.15 cores": "rolling on 0.15 cores, 12 processes",
  };
  const columns = { p90: "p90", p99: "p99", "p99 with a write": "writing p99", "Failed calls": "failed" };
  const idle = [4, 16, 48].map((count) => cell(`fleet, ${count} processes: CPU per process`));
  const [replaced, grown] = ["replacement, 12 processes", "growth, 32 processes"];
  return [
    grid("ringcache / Redis", rows, columns, cell),
    [
      `- Beside a process that uses up its quota, a [web request](#web-requests) takes ${cell("web, 6 processes: p50")} at p50, and ${cell("web, 6 processes: p99")} at p99.`,
      `- Replacing one of twelve takes ${cell(`${replaced}: newcomer's CPU`)} of the newcomer's CPU time, and ${cell(`${replaced}: others' CPU`)} of the others'.`,
      `- With 4, 16 and 48 processes that read 50 keys a second, each uses ${new Intl.ListFormat("en-GB").format(idle)} percent of a core.`,
      `- Eight more join 32 in ${cell(`${grown}: time to join`)}, with ${cell(`${grown}: refused`)} refused. Eight leave in ${cell(`${grown}: time to leave`)}.`,
    ].join("\n"),
  ].join("\n\n");
}

type FeatureCase = readonly [
  value: number,
  baseline: number | null,
  ratio: number | null,
  unit: string,
  size: number,
  growth: number,
  jobGrowth: number,
  stallMs: number,
  peakMegabytes: number,
];

/** The stored cases are ranked, worst first. */
function featuresTable(): string {
  if (runs.features === undefined) return "`npm run bench -- features` prints the figures.";
  const cases: Readonly<Record<string, FeatureCase>> = runs.features.cases;
  const worst = Object.keys(cases).slice(0, 10);
  return table(
    ["Call", "N", "CPU time, ringcache / Redis", "Ratio", "Growth, call / job", "Stall", "Memory"],
    Object.fromEntries(worst.map((name) => [name.replaceAll("*", "\\*"), name])),
    (name) => {
      const [value, baseline, , unit, size, growth, jobGrowth, stallMs, peakMegabytes] = cases[name]!;
      return [
        size.toLocaleString("en-US"),
        `${figure(value)} / ${baseline === null ? "–" : figure(baseline)} ${unit}`,
        baseline === null ? "–" : quotientOf([value, baseline, 0, unit]).toPrecision(2),
        `${figure(growth)} / ${figure(jobGrowth)}`,
        `${figure(stallMs)} ms`,
        `${figure(peakMegabytes)} MB`,
      ];
    },
  );
}

function describe({ cores, cpu, node, redis, nats, postgres }: typeof machine): string {
  return `${cores} cores (${cpu.replaceAll("(R)", "")}), Node.js ${node},\nRedis ${redis}, NATS ${nats} and PostgreSQL ${postgres}`;
}

/** One sentence for each machine that some benchmarks ran on instead. */
function otherMachines(): string[] {
  const moved = Object.keys(runs).filter((name) => runs[name].machine !== undefined);
  return [...new Set(moved.map((name) => describe(runs[name].machine)))].map((text) => {
    const names = moved.filter((name) => describe(runs[name].machine) === text).map((name) => `\`${name}\``);
    return `Those of ${new Intl.ListFormat("en-GB").format(names)} are from one with ${text}.`;
  });
}

/** By the name in a page's `<!-- results: NAME -->` comment. */
export const blocks: Labels = {
  machine: [`The figures are from an idle machine with ${describe(machine)}.`, ...otherMachines()].join("\n"),
  headline: webGrid("Traffic", headlineRows, webColumns, (name) => ratioText(ratioOf("web", name))),
  web: [
    webGrid("ringcache / baseline (ratio)", webRows, withMemory, (name) => pairAndRatio("web", name)),
    [
      `Under the load of 100 users, a one-byte echo takes ${webPair("4 workers: loopback echo p50")} at p50 on loopback.`,
      `With the delay, it takes ${webPair("4 workers: delayed echo p50")} at p50, and ${webPair("4 workers: delayed echo p99")} at p99.`,
    ].join("\n"),
  ].join("\n\n"),
  "query headline": queryHeadline(),
  queries: grid(
    "With / without (ratio)",
    inBothApplications({
      "Repeated reads": "repeated reads",
      "1% writes": "Zipf, local",
      "1% writes, first seconds": "Zipf, first seconds",
      "1% writes, first minute": "Zipf, first minute",
      "1% mixed writes": "Zipf, mixed writes",
      "1% writes, distant database": "Zipf, 1 ms delay",
    }),
    { "Mean latency": "mean latency", "p99 latency": "p99 latency", "Database CPU time": "database CPU" },
    (name) => pairAndRatio("applications", name),
  ),
  "uncachable queries": [
    comparison("applications", ["Requests a second", "With ringcache", "Without"], {
      ...inBothApplications({
        "Keys never repeat": "unique keys: throughput",
        "10% writes": "changing table: throughput",
      }),
      "Eight workers that write an unwatched table": "node:http, unlisted writes: throughput",
      "Four workers that renew a session": "node:http, sessions: throughput",
    }),
    [
      `With sessions, the ratio of requests per CPU second, of workers and database together, is ${ratioText(ratioOf("applications", "node:http, sessions: requests per CPU second of workers and database"))}.`,
      `With 100 tables and ten commits a second, eight processes that only get hits add ${figure(caseOf("applications", "background cost")[0])}% of a core to the database's load.`,
    ].join("\n"),
    "One worker gets two minutes of concurrent load with 10% writes. Without a memory limit, V8 lets a heap reach four times its\nlive size. That includes the results, which are 17 MB in Vendure. Runs vary by 100 MB:",
    grid(
      "RSS with / without",
      { Vendure: "Vendure", Payload: "Payload" },
      { Mean: "mean RSS", Peak: "peak RSS" },
      (name) => pair("application-memory", name),
    ),
  ].join("\n\n"),
  triggers: [
    comparison("query-cache", ["Updated rows a second", "With triggers", "Without"], {
      "Single rows, 1 connection": "single-row updates, one connection: over no triggers",
      "Single rows, 16 connections": "single-row updates: over no triggers",
      "The same with `synchronous_commit=off`":
        "single-row updates, synchronous_commit=off: over no triggers",
      "2,000 rows per statement": "bulk updates of 2000 rows: over no triggers",
    }),
    `With four reading processes and 100 tables, a write also waits ${figure(caseOf("applications", "write catch-up, p50")[0])} ms at p50 for its signal.`,
  ].join("\n\n"),
  calls: [
    comparison("fleet", ["CPU time per call", ...againstRedis], fleetLoads),
    comparison("fleet", ["Latency, with busy event loops", ...againstRedis], {
      "Mean read, 3 processes, 1% writes": "sharedCache, 3 processes, 1% writes: mean read, busy",
      "Mean read, 8 processes, 1% writes": "sharedCache, 8 processes, 1% writes: mean read, busy",
      "Mean write, 8 processes, 1% writes": "sharedCache, 8 processes, 1% writes: mean write, busy",
      "Mean read, 8 processes, 10% writes": "sharedCache, 8 processes, 10% writes: mean read, busy",
    }),
  ].join("\n\n"),
  neighbours: neighboursTables(),
  features: featuresTable(),
  handlers: handlersTable(),
  updates: updatesTable(),
  backed: backedTable(),
  helpers: comparison(
    "helpers",
    ["Calls a second", ...againstRedis],
    Object.fromEntries(Object.keys(runs.helpers.cases).map((name) => [name, name])),
  ),
  "Redis libraries": comparison("libraries", ["Call", ...againstRedis], {
    "Rate limiter: CPU time": "rate limiter, 50 a second: CPU per call",
    "Rate limiter: p50 latency": "rate limiter, 50 a second: p50",
    "Broadcast: CPU time": "broadcast, 10 a second: CPU per call",
    "Broadcast: p50 latency": "broadcast, 10 a second: p50",
  }),
  servers: [
    comparison("cluster", ["Commands per CPU second", ...againstRedis], {
      ...serverLoads,
      "Sessions, counters and locks, on 4 connections":
        "three nodes: sessions, counters and locks in database 1, against Redis",
      "One node: GET, pipelined": "one node: GET, against Redis",
      "One node: SET, pipelined": "one node: SET EX, against Redis",
      "One node: ZADD among 100,000 members, pipelined": "one node: ZADD among 100,000, against Redis",
    }),
    comparison("cluster", ["Latency at 5,000 commands a second", ...againstRedis], {
      "GET, p50": "latency: GET at 5000/s, p50, against Redis",
      "GET, p99": "latency: GET at 5000/s, p99, against Redis",
      "SET, p50": "latency: SET EX at 5000/s, p50, against Redis",
      "SET, p99": "latency: SET EX at 5000/s, p99, against Redis",
    }),
  ].join("\n\n"),
  failover: [
    failoverTable(),
    `Among eight \`sharedCache\` processes on NATS, every key is writable ${figure(caseOf("fleet", "kill -9, 8 processes: time until writable, against createCache")[0])} ms after a crash.`,
  ].join("\n\n"),
  memory: table(
    ["Store", "Bytes per entry"],
    { ringcache: "", Redis: `redis-server ${machine.redis}`, "`Map`": "Map", "lru-cache": "lru-cache" },
    (other) => {
      const [value, baseline] = caseOf("storage", `1M memory per entry, against ${other || "Map"}`);
      return [(other === "" ? value : baseline).toFixed(0)];
    },
  ),
  "library sizing": table(["Application", "Calls a second per core"], fleetLoads, (name) => [
    figure(1e6 / caseOf("fleet", name)[0]),
  ]),
};

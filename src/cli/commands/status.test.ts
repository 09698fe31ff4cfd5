import { stripVTControlCharacters } from "node:util";
import { expect, test } from "vitest";
import type { NodeSample, StatusReport } from "../../reports/report.ts";
import { viewOfNode } from "../terminal/node-view.ts";
import { type Choice, keysIn } from "../terminal/screen.ts";
import {
  formatBytes,
  formatSeconds,
  formatShare,
  formatStatus,
  isHealthy,
  viewOf,
} from "../terminal/status-view.ts";
import { noticeLine, screenLines } from "./status-watch.ts";
import { formatUpgrade } from "./upgrade.ts";

const member = {
  ...{ id: "node-1", peer: "127.0.0.1:7001", http: "127.0.0.1:8081", zone: "", leaving: false },
  ...{ dead: "" as const, partitions: 33, backups: 31, release: "0.1.0", feature_level: 1 },
};

const report: StatusReport = {
  platform: "cache-platform",
  epoch: 12,
  coordinator: "node-1",
  coordination: "connected",
  warnings: [],
  feature_level: 1,
  backups: 1,
  members: [
    member,
    {
      ...member,
      release: "0.2.0",
      feature_level: 2,
      id: "node-2",
      peer: "127.0.0.1:7002",
      http: "",
      zone: "rack-b",
      leaving: true,
    },
    { ...member, id: "node-3", partitions: 0, backups: 1, dead: "silent" },
    { ...member, id: "node-10", partitions: 0, backups: 0, dead: "gone" },
  ],
  clients: [],
  copies: { 2: 63, 1: 1 },
  under_replicated_partitions: 1,
  copying_partitions: 1,
  moving_partitions: 0,
  unowned_partitions: 0,
  unsettled_partitions: 1,
};

const sample: NodeSample = {
  at_ms: 0,
  operations_per_second: 12_345,
  executed_per_second: 12_345,
  errors_per_second: 0,
  reads_per_second: 10_000,
  hit_ratio: 0.983,
  latency_p50_seconds: 0.000_2,
  latency_p99_seconds: 0.001_24,
  event_loop_delay_seconds: 0.001,
  memory_bytes: 300 * 1024 ** 2,
  memory_max_bytes: 1024 ** 3,
  entries: 10,
  backup_entries: 9,
  evicted_per_second: 0,
  rss_bytes: 1,
  uptime_seconds: 5,
  coordination: "connected",
  warnings: [],
};
const samples = {
  "node-1": sample,
  "node-2": {
    ...sample,
    operations_per_second: null,
    hit_ratio: null,
    latency_p99_seconds: null,
    memory_bytes: 0,
  },
};

test("status lists unhealthy nodes first, and the lowest copy count first", () => {
  expect(formatStatus({ report, samples, hitRatio: 0.95 }, { colours: false })).toBe(
    `state           DEGRADED: 1 partition with too few replicas
platform        cache-platform
coordination    connected
coordinator     node-1
epoch           12
release         0.1.0 and 0.2.0, feature level 1
copies          1 of 2: 1 partition, 2 of 2: 63 partitions
need replicas   1 partition
syncing         1 partition
moving          0 partitions
unowned         0 partitions
load            12,345 operations/s, hit ratio 95.0%, p99 of the slowest node 1.2 ms
memory          300 MB of 2.0 GB

NODE     PARTITIONS  BACKUPS   OPS/S   HITS     P99      MEMORY  ZONE    HTTP            PEER
node-3            0        1       -      -       -           -  -       127.0.0.1:8081  127.0.0.1:7001  silent
node-10           0        0       -      -       -           -  -       127.0.0.1:8081  127.0.0.1:7001  dead
node-2           33       31       -      -       -      0 B 0%  rack-b  -               127.0.0.1:7002  leaving
node-1           33       31  12,345  98.3%  1.2 ms  300 MB 29%  -       127.0.0.1:8081  127.0.0.1:7001
`,
  );
});

test("a share is shown as 0% or 100% only if it is exact", () => {
  expect([0, 0.000_1, 0.997_5, 0.999_9, 1].map(formatShare)).toEqual([
    "0.0%",
    "<0.1%",
    "99.8%",
    ">99.9%",
    "100.0%",
  ]);
});

test("with persistence, status shows on-disk copy counts and each node's disk usage", () => {
  const disk = {
    used_bytes: 2 * 1024 ** 3,
    free_bytes: 1024 ** 3,
    lag_seconds: 0.4,
    checkpoint_age_seconds: 60,
  };
  const members = [
    { ...member, disk: true as const },
    { ...member, id: "node-2" },
  ];
  const shown = { ...report, members, on_disks: { 2: 60, 1: 4 } };
  const text = formatStatus(
    { report: shown, samples: { "node-1": { ...sample, disk } } },
    { colours: false },
  );
  expect(text).toContain("\non disks        1 of 2: 4 partitions, 2 of 2: 60 partitions\n");
  expect(text).toMatch(/ MEMORY +DISK +ZONE/);
  expect(text).toMatch(/^node-1 .* 2\.0 GB, 1\.0 GB free +- /m);
});

test.each([
  [{}, "DEGRADED: 1 partition with too few replicas", false],
  [{ unowned_partitions: 2 }, "UNAVAILABLE: 2 partitions without an owner", false],
  [{ under_replicated_partitions: 0 }, "healthy, partitions or replicas are moving", true],
  [{ under_replicated_partitions: 0, unsettled_partitions: 0 }, "healthy", true],
  [
    { under_replicated_partitions: 0, unsettled_partitions: 0, warnings: ["a"] },
    "ATTENTION: 1 warning",
    false,
  ],
  [
    { under_replicated_partitions: 0, warnings: ["a", "b"] },
    "ATTENTION: 2 warnings, partitions or replicas are moving",
    false,
  ],
])("the state of %j is %s", (change, state, healthy) => {
  const changed = { ...report, ...change };
  expect(isHealthy(changed)).toBe(healthy);
  const [first] = viewOf({ report: changed, samples: {} }, { colours: false }).facts;
  expect(first).toBe(`state           ${state}`);
});

test("a warning is not cut off at the edge of the terminal", () => {
  const warning = `the disk of node-2 is full: ${"long ".repeat(20)}end`;
  const shown = { report: { ...report, warnings: [warning] }, samples };
  expect(formatStatus(shown, { colours: false, columns: 60 })).toContain(warning);
});

test("without samples, status omits the load and memory lines", () => {
  const { facts, rows } = viewOf({ report, samples: {} }, { colours: false });
  expect(facts.some((fact) => /^(load|memory)/.test(fact))).toBe(false);
  expect(rows).toHaveLength(4);
});

test.each([140, 100, 80, 60, 40])(
  "status fits in %d columns and keeps the most important ones",
  (columns) => {
    const view = viewOf({ report, samples }, { colours: false, columns });
    for (const line of [...view.facts, view.head, ...view.rows])
      expect(line.length).toBeLessThanOrEqual(columns);
    expect(view.head).toMatch(/^NODE.*OPS\/S/);
    expect(view.rows[0]).toMatch(/^node-3 .*silent$/);
  },
);

test("colours highlight problems without changing the layout", () => {
  const plain = viewOf({ report, samples }, { colours: false, columns: 80 });
  const coloured = viewOf({ report, samples }, { colours: true, columns: 80 });
  expect(coloured.facts.map((line) => stripVTControlCharacters(line))).toEqual(plain.facts);
  expect(coloured.rows.map((line) => stripVTControlCharacters(line))).toEqual(plain.rows);
  expect(coloured.facts[0]!.startsWith("\x1b[31m")).toBe(true);
  expect(coloured.rows.map((row) => row.startsWith("\x1b[33m"))).toEqual([true, true, true, false]);
});

test("the live view sorts nodes by the chosen column and merges their hottest keys", () => {
  const members = ["node-2", "node-10", "node-1"].map((id) => ({ ...member, id }));
  const all = {
    "node-1": { ...sample, operations_per_second: 5, memory_bytes: 3 },
    "node-2": { ...sample, operations_per_second: 7, memory_bytes: 1 },
    "node-10": { ...sample, operations_per_second: 6, memory_bytes: 2 },
  };
  const shown = { report: { ...report, members }, samples: all };
  const order = (choice?: Choice): string[] =>
    viewOf(shown, { colours: false, choice }).rows.map((row) => row.split(" ")[0]!);
  expect(order()).toEqual(["node-2", "node-10", "node-1"]);
  expect(order("load")).toEqual(["node-2", "node-10", "node-1"]);
  expect(order("memory")).toEqual(["node-1", "node-10", "node-2"]);
  expect(order("name")).toEqual(["node-1", "node-2", "node-10"]);
  const hot = {
    "node-1": [{ key: "a b", operations_per_second: 20 }],
    "node-2": [{ key: "c", operations_per_second: 300 }],
  };
  const samplesOfAll = Object.fromEntries(
    Object.entries(hot).map(([id, keys]) => [id, { ...sample, hot_keys: keys }]),
  );
  const { head, rows } = viewOf({ report, samples: samplesOfAll }, { colours: false, choice: "keys" });
  expect([head, ...rows]).toEqual([
    "    OPS/S  NODE    KEY",
    "      300  node-2  c",
    "       20  node-1  a b",
  ]);
});

test("fifty nodes on a small screen scroll with the selection and show the visible range", () => {
  const members = Array.from({ length: 50 }, (_, i) => ({ ...member, id: `node-${i}` }));
  const view = viewOf({ report: { ...report, members }, samples }, { colours: false, columns: 79 });
  const shown = (at: number, height: number): readonly string[] =>
    screenLines(["from x", ""], view, at, height);
  const lines = shown(10, 24);
  expect(lines).toHaveLength(24);
  expect(lines.at(-1)).toBe("3 to 18 of 50");
  expect(lines.filter((line) => line.startsWith("\x1b[7m"))).toEqual([expect.stringMatching(/node-10 /)]);
  for (let height = 1; height < 80; height++) expect(shown(0, height).length).toBeLessThanOrEqual(height);
  expect(shown(7, 80).at(-1)).toMatch(/^node-49 /);
  expect(shown(-1, 24).at(-1)).toBe("1 to 16 of 50");
  expect(shown(49, 24).slice(-2)).toEqual([expect.stringMatching(/node-49 /), "35 to 50 of 50"]);
});

test("a short screen drops optional summary lines and keeps the important ones", () => {
  const view = viewOf({ report, samples }, { colours: false });
  const of = (height: number): string[] =>
    screenLines(["from x", ""], view, -1, height)
      .filter((line) => /^[a-z].{15}\S/.test(line) && !line.startsWith("node-"))
      .map((line) => line.slice(0, 16).trim());
  expect(of(30)).toHaveLength(13);
  expect(of(14)).toEqual(["state", "platform", "coordination", "coordinator", "copies", "load"]);
});

test("the detail view shows a node's partitions, load and hottest keys", () => {
  const hot = { ...sample, hot_keys: [{ key: "user:1", operations_per_second: 300 }] };
  const shown = { report, samples: { ...samples, "node-1": hot } };
  const { facts, head, rows } = viewOfNode(shown, "node-1", { colours: false });
  expect([...facts, "", head, ...rows].join("\n")).toBe(
    `node            node-1
release         0.1.0
HTTP            127.0.0.1:8081
peer            127.0.0.1:7001
zone            -
partitions      33, and replicas of 31 others
load            12,345 operations/s, hits 98.3%
latency         p50 200 µs, p99 1.2 ms
event loop      lag up to 1 ms
entries         10, and 9 in replicas
evicted         0 entries/s
memory          300 MB of 1.0 GB, process total 1 B
running for     5.0 s

    OPS/S  NODE    KEY
      300  node-1  user:1`,
  );
  expect(viewOfNode(shown, "node-3", { colours: false }).facts[0]).toBe("node            node-3 silent");
  expect(viewOfNode(shown, "node-9", { colours: false }).facts).toEqual(["node            node-9 has left"]);
});

test("every keystroke in one input chunk is decoded", () => {
  expect(keysIn("\x1b[B\x1b[Bj\x1b[5~xq")).toEqual(["down", "down", "down", "page-up", "quit"]);
  expect(keysIn("\x1b")).toEqual(["back"]);
});

test.each([
  [{ silentMs: 0, url: "http://a", askedUrl: "http://a" }, "from http://a"],
  [{ silentMs: 0, url: "http://b", askedUrl: "http://a" }, "from http://b, as http://a doesn't answer"],
  [
    { silentMs: 3_000, url: "http://b", askedUrl: "http://a" },
    "NO RESPONSE since 3.0 s; showing stale data; retrying",
  ],
])("the notice line for %j is %s", (notice, line) => expect(noticeLine(notice)).toBe(line));

test.each([
  [0, "0 B"],
  [1_023, "1023 B"],
  [1_536, "1.5 kB"],
  [300 * 1024 ** 2, "300 MB"],
  [2.5 * 1024 ** 4, "2.5 TB"],
])("%d bytes are formatted as %s", (bytes, text) => expect(formatBytes(bytes)).toBe(text));

test.each([
  [0.000_05, "50 µs"],
  [0.012_3, "12 ms"],
  [2.34, "2.3 s"],
  [null, "-"],
])("%s seconds are formatted as %s", (seconds, text) => expect(formatSeconds(seconds)).toBe(text));

test("upgrade lists the nodes by release and suggests the next step", () => {
  const old = { ...member, id: "node-1" };
  const [two, three] = ["node-2", "node-3"].map((id) => ({ ...old, id, release: "0.2.0", feature_level: 2 }));
  const reported = (members: StatusReport["members"], feature_level: number): string =>
    formatUpgrade({ ...report, members, feature_level });
  expect(reported([old, two!, three!], 1)).toBe(
    `0.1.0           node-1
0.2.0           node-2, node-3
feature level   1

The cluster runs two releases. You can upgrade the remaining nodes or roll back.
`,
  );
  expect(reported([two!, three!], 1)).toContain(
    "Every node supports feature level 2. It is enabled an hour after",
  );
  expect(reported([two!, three!], 2)).toContain("There is nothing to finish.");
});

test.each([
  [{ 1: 64 }, 0, "64 partitions, but there are too few nodes"],
  [{ 1: 64 }, 4, "64 partitions, but there are too few nodes"],
  [{ 2: 64 }, 0, "0 partitions"],
])(
  "the partitions that need replicas agree with the copies %j, of which %i are planned",
  (copies, planned, line) => {
    const shown = { ...report, copies, under_replicated_partitions: planned };
    expect(formatStatus({ report: shown, samples: {} }, { colours: false })).toContain(
      `\nneed replicas   ${line}\n`,
    );
  },
);

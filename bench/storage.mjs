/**
 * A node's store, alone in a process: 64 partitions that share their memory, with 11-byte keys and 100-byte
 * values. It is compared with `Map` and lru-cache, which hold the same entries under string keys, each in its
 * own process. Memory use is also compared with real Redis, memcached and Olric servers. Keys follow a Zipf
 * distribution, and every read is a hit.
 *
 * The `driver` subject has no store, and measures the benchmark's own overhead.
 */
import { growthOf, serverNames, versionOf } from "./support/cache-servers.mjs";
import { compare, compareToBound, measure, median } from "./support/compare.mjs";
import { startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";
import { keyOf, valueBytes } from "./workers/storage-load.mjs";

const names = ["ringcache", "ringcache-1", "lru-cache", "map", "driver"];
const titles = { "lru-cache": "lru-cache", map: "Map", driver: "the driver alone" };
/** The percentage of writes, by read/write mix. */
const mixes = { "95/5": 5, "50/50": 50 };
/** V8's heap limit. The default is too small for a `Map` of ten million entries. */
const heapMebibytes = 12_288;
/**
 * Subjects whose individual ticks are compared are populated this many times, each in a new process. The
 * others are populated once.
 */
const fills = { ringcache: 3, driver: 3 };
const sliceEntries = 250_000;

const stallMsMax = 2;
const p999MicrosMax = 50;
/**
 * The target in bytes per entry. Fixed overhead weighs more with fewer entries, so there is no target below a
 * million.
 */
function memoryMax(entries) {
  if (entries < 1_000_000) return undefined;
  return entries < 10_000_000 ? 160 : 145;
}

export async function run({ entries, ...plan }) {
  const comparisons = [];
  for (const count of entries) {
    const figures = await measureStores(count, plan);
    const serverBytes = await measureServers(count);
    const size = count % 1_000_000 === 0 ? `${count / 1_000_000}M` : String(count);
    comparisons.push(
      ...compareSpeed(size, figures),
      ...compareMemory(size, figures, serverBytes, memoryMax(count)),
      ...comparePauses(size, figures),
    );
  }
  return comparisons;
}

/**
 * Returns, by subject: the figures from populating it, `speed` by mix, and one `observed` result per round.
 */
async function measureStores(entries, plan) {
  const workers = {};
  const figures = {};
  for (const name of names) {
    const { worker, ...filled } = await fill(name, entries);
    workers[name] = worker;
    figures[name] = { ...filled, speed: {}, observed: [] };
  }
  for (const [mix, writePercent] of Object.entries(mixes)) {
    const subjects = names.map((name) => [name, subject(workers[name], writePercent)]);
    const measured = await measure(Object.fromEntries(subjects), plan);
    for (const name of names) figures[name].speed[mix] = measured[name];
  }
  for (let round = 0; round < plan.rounds; round++) {
    for (const [i, name] of names.entries()) {
      step(round * names.length + i, plan.rounds * names.length, `observations, now ${name}`);
      figures[name].observed.push(await workers[name].call("observe", mixes["50/50"], plan.seconds));
    }
  }
  for (const name of names) await workers[name].exit();
  return figures;
}

function subject(worker, writePercent) {
  return {
    servers: [worker],
    processes: [worker],
    run: (seconds) => worker.call("run", writePercent, seconds),
  };
}

/**
 * Populates the subject in several processes in sequence, and keeps the last process running. Each does the
 * same work in each tick, so a stall caused by the store appears in all of them. `fillStallMs` filters out
 * noise by taking each tick's shortest time, then the longest of those. `onceStallMs` is the longest tick of
 * a single pass, including noise.
 */
async function fill(name, entries) {
  const heap = ["--expose-gc", `--max-old-space-size=${heapMebibytes}`];
  const entryBytes = [];
  const gcMs = [];
  const onceMs = [];
  let shortest;
  let worker;
  for (let i = 0; i < (fills[name] ?? 1); i++) {
    await worker?.exit();
    worker = startWorker(name, "storage-subject.mjs", heap);
    const emptyBytes = await worker.call("open", name, entries);
    const ticks = [];
    const pauses = [];
    for (let from = 0; from < entries; from += sliceEntries) {
      step(from, entries, `entries in ${name}`);
      const slice = await worker.call("fill", from, Math.min(from + sliceEntries, entries));
      for (const micros of slice.ticks) ticks.push(micros);
      pauses.push(slice.gcMs);
    }
    gcMs.push(Math.max(...pauses));
    onceMs.push(longestOf(ticks));
    shortest = shortest?.map((micros, tick) => Math.min(micros, ticks[tick])) ?? ticks;
    entryBytes.push(((await worker.call("rss")) - emptyBytes) / entries);
  }
  return {
    worker,
    entryBytes: median(entryBytes),
    fillStallMs: longestOf(shortest),
    onceStallMs: median(onceMs),
    fillGcMs: median(gcMs),
  };
}

function longestOf(ticksMicros) {
  return ticksMicros.reduce((a, b) => Math.max(a, b), 0) / 1000;
}

async function measureServers(entries) {
  const bytes = {};
  for (const name of serverNames) {
    const version = versionOf(name);
    if (version === undefined) console.error(`${name} isn't installed: skipping it`);
    else {
      bytes[`${name} ${version}`] =
        (await growthOf(name, entries, keyOf, Buffer.alloc(valueBytes, "v"))) / entries;
    }
  }
  return bytes;
}

/** One figure against another that was measured once. */
function compareOnce(name, unit, value, baseline) {
  return compare({
    name,
    unit,
    field: "figure",
    subject: [{ figure: value }],
    baseline: [{ figure: baseline }],
  });
}

function compareSpeed(size, figures) {
  return Object.keys(mixes).flatMap((mix) => {
    const against = (subject, baseline) => ({
      subject: figures[subject].speed[mix],
      baseline: figures[baseline].speed[mix],
    });
    const speed = { unit: "operations/s", field: "perSecond" };
    const cpu = { unit: "µs/operation", field: "cpuMicros" };
    const lru = against("ringcache", "lru-cache");
    const title = `${size} ${mix}`;
    return [
      compare({ name: `${title} against lru-cache`, ...speed, ...lru, target: 1 }),
      compare({ name: `${title}, CPU time against lru-cache`, ...cpu, ...lru }),
      compare({ name: `${title} against Map`, ...speed, ...against("ringcache", "map") }),
      compare({ name: `${title}, CPU time against Map`, ...cpu, ...against("ringcache", "map") }),
      compare({ name: `${title}, one store against 64`, ...speed, ...against("ringcache-1", "ringcache") }),
      compare({ name: `${title}, CPU time of the driver alone`, ...cpu, ...against("driver", "ringcache") }),
    ];
  });
}

function compareMemory(size, figures, serverBytes, most) {
  const bytes = figures.ringcache.entryBytes;
  const others = {
    "lru-cache": figures["lru-cache"].entryBytes,
    Map: figures.map.entryBytes,
    ...serverBytes,
    "one store": figures["ringcache-1"].entryBytes,
  };
  const name = `${size} memory per entry, against`;
  return [
    ...(most === undefined
      ? []
      : [compareToBound({ name: `${name} the limit`, unit: "B", value: bytes, bound: most })]),
    ...Object.entries(others).map(([other, value]) => compareOnce(`${name} ${other}`, "B", bytes, value)),
  ];
}

/** Takes the longest pause of each round, then the median over the rounds. */
function comparePauses(size, figures) {
  const { fillStallMs, onceStallMs, fillGcMs } = figures.ringcache;
  const fill = `${size} stall while populating, against`;
  const once = `${size} stall while populating (single run), against`;
  const against = (what, unit, field, others, bound) => {
    const subject = figures.ringcache.observed;
    const name = `${size} ${what}, against`;
    const value = median(subject.map((round) => round[field]));
    return [
      ...(bound === undefined ? [] : [compareToBound({ name: `${name} the limit`, unit, value, bound })]),
      ...others.map((other) =>
        compare({
          name: `${name} ${titles[other]}`,
          unit,
          field,
          subject,
          baseline: figures[other].observed,
        }),
      ),
    ];
  };
  return [
    compareToBound({ name: `${fill} the limit`, unit: "ms", value: fillStallMs, bound: stallMsMax }),
    compareOnce(`${fill} the driver alone`, "ms", fillStallMs, figures.driver.fillStallMs),
    ...["lru-cache", "map"].map((other) =>
      compareOnce(`${once} ${titles[other]}`, "ms", onceStallMs, figures[other].onceStallMs),
    ),
    ...against("stall", "ms", "stallOwnMs", ["lru-cache", "map", "driver"], stallMsMax),
    ...against("wall-clock stall", "ms", "stallMs", ["lru-cache", "driver"]),
    ...against("p99.9 latency", "µs", "p999Micros", ["lru-cache", "map"], p999MicrosMax),
    ...against("maximum wall-clock latency", "ms", "operationMs", ["lru-cache", "driver"]),
    compareOnce(
      `${size} GC pause while populating, against lru-cache`,
      "ms",
      fillGcMs,
      figures["lru-cache"].fillGcMs,
    ),
    ...against("GC pause", "ms", "gcMs", ["lru-cache", "map"]),
  ];
}

/**
 * 200 counters in a ring or a cache, which hooks load and save. It is driven like `library-child.mjs`. With `listener`,
 * it has its own signal listener, which closes the database and exits. `onOwn` throws while the file `brokenBy` exists, and
 * parses JSON for `parseMs`.
 */
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { createCache } from "ringcache";
import { joinRing } from "ringcache/ring";
import { openStorage } from "./storage.mjs";

const [kind, optionsJson] = process.argv.slice(2);
const {
  folder,
  listener,
  binds = true,
  saveMs = 0,
  brokenBy,
  parseMs = 0,
  ...options
} = JSON.parse(optionsJson);
const storage = openStorage(folder);
const keys = Array.from({ length: 200 }, (_, i) => `counter:${i}`);
const counters = new Map();

function parse(forMs) {
  const untilMs = performance.now() + forMs;
  while (performance.now() < untilMs) JSON.parse(JSON.stringify(Array(300_000).fill("x".repeat(97))));
}

const hooks = {
  async onOwn(partitions, { ring, cache, reason, token }) {
    if (brokenBy && existsSync(brokenBy)) throw new Error("this release is broken");
    parse(parseMs);
    storage.note("own starts", ring.nodeId, partitions, [], reason);
    for (const partition of partitions) {
      const { values = [] } = storage.read(partition);
      storage.write(partition, { values, token: token(partition) });
      if (cache === undefined) for (const [key, value] of values) counters.set(key, value);
      else if (reason === "empty") await cache.setMany(values);
    }
    storage.note("own ends", ring.nodeId, partitions, [], reason);
  },
  async onRelease(partitions, { ring, cache, reason, token }) {
    storage.note("release starts", ring.nodeId, partitions, [], reason);
    await sleep(saveMs);
    for (const partition of partitions) {
      const own = keys.filter((key) => ring.partitionFor(key) === partition);
      const values = cache
        ? [...(await cache.getMany(own))]
        : own.map((key) => [key, counters.get(key) ?? 0]);
      if (storage.read(partition).token <= token(partition))
        storage.write(partition, { values, token: token(partition) });
    }
    storage.note("release ends", ring.nodeId, partitions, [], reason);
  },
};

const add = (by, { key }) => counters.set(key, (counters.get(key) ?? 0) + by).get(key);
const member =
  kind === "ring"
    ? await joinRing({ ...options, ...hooks, handlers: { add, parse } })
    : await createCache({ ...options, ...hooks });
const ring = kind === "ring" ? member : member.node.ring;
if (listener) {
  for (const signal of ["SIGTERM", "SIGINT"]) {
    process.on(signal, async () => {
      storage.close();
      if (listener === "close") await member.close();
      process.exit(0);
    });
  }
}
if (binds) await member.bindToProcess();

const commands = {
  add: (by) =>
    Promise.all(
      keys.map((key) => (kind === "ring" ? ring.callOwner(key, "add", by) : member.increment(key, by))),
    ),
  exit: () => process.exit(0),
  crash: () => void setImmediate(() => JSON.parse("{")),
  parse,
  parseInHandler: (forMs) =>
    ring.callOwner(
      keys.find((key) => ring.ownsKey(key)),
      "parse",
      forMs,
    ),
  owned: () => ring.ownedPartitions().length,
};
console.log(JSON.stringify(["ready"]));
for await (const line of createInterface({ input: process.stdin })) {
  const [id, method, ...args] = JSON.parse(line);
  try {
    console.log(JSON.stringify([id, await commands[method](...args)]));
  } catch ({ code, message, outcome }) {
    console.log(JSON.stringify([id, null, { code, message, outcome }]));
  }
}

// An application with default options, which makes one burst of calls or offers oversized input, and prints the outcomes.
// Arguments: the coordination folder, and a JSON object with `entry`, `options`, `call`, `count`, `rowCount`,
// `valueBytes` and `isEarly`.
import { createCache, sharedCache } from "../../../dist/index.js";

const [coordination, json] = process.argv.slice(2);
const { entry, options = {}, call, count = 1, rowCount, valueBytes = 10, isEarly = false } = JSON.parse(json);
const early = isEarly && entry === "createCache" ? { join: "background" } : {};
const cache = await { createCache, sharedCache }[entry]({ coordination, ...early, ...options });
if (!isEarly) await cache.whenJoined();

const value = "v".repeat(valueBytes);
const calls = {
  set: (i) => cache.set(`key:${i}`, value),
  get: (i) => cache.get(`key:${i}`),
  getOrSet: (i) => cache.getOrSet(`key:${i}`, async () => value),
  getOrSetMany: (i) => cache.getOrSetMany([`key:${i}`], async ({ keys }) => keys.map((key) => [key, value])),
  setMany: (i) => cache.setMany([[`key:${i}`, value]]),
  setRows: () => cache.setMany(Array.from({ length: rowCount }, (_, id) => [`key:${id}`, { id, value }])),
  increment: (i) => cache.increment(`key:${i}`),
  update: (i) => cache.update(`key:${i}`, () => value),
  delete: (i) => cache.delete(`key:${i}`),
  rateLimit: (i) => cache.rateLimit(`key:${i}`, { limit: 10, window: 60 }),
};

function* oversized() {
  const text = "v".repeat(160e6);
  const bytes = Buffer.alloc(160e6);
  const parts = Array(160).fill("v".repeat(1e6));
  for (const serializer of ["json", "structured"]) {
    const space = cache.namespace(serializer, { serializer });
    for (const one of [
      text,
      bytes,
      { rows: [{ text }] },
      [{ bytes }],
      parts,
      new Map([[1, text]]),
      { [text]: 1 },
    ])
      yield () => space.set("key", one);
  }
  yield () => cache.namespace("string", { serializer: "string" }).set("key", text);
  yield () => cache.namespace("bytes", { serializer: "bytes" }).set("key", bytes);
  yield () => cache.update("key", () => text);
  yield () => cache.getOrSet("key", () => text);
  yield () => cache.set(text, 1);
  yield () => cache.get(text);
  yield () => cache.set("key", 1, { tags: [text] });
}

const outcomes = {};
function record({ reason }) {
  const outcome = reason === undefined ? "ok" : ((reason.errors?.[0] ?? reason).code ?? String(reason));
  outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
}

if (call === "idle") console.log("joined");
else {
  if (call === "oversized") for (const one of oversized()) record((await Promise.allSettled([one()]))[0]);
  else (await Promise.allSettled(Array.from({ length: count }, (_, i) => calls[call](i)))).forEach(record);
  if (options.eviction === "none")
    await cache.deleteMany(Array.from({ length: count }, (_, i) => `key:${i}`));
  await cache.set("after", 1);
  console.log(JSON.stringify({ outcomes, after: await cache.get("after") }));
  await cache.close();
}
if (call === "idle") setInterval(() => {}, 60_000);

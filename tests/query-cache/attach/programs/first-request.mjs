/** Prints the spans that join the first request's trace after its end, and whether its async context is still in memory. */
import { AsyncLocalStorage } from "node:async_hooks";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { trace } from "@opentelemetry/api";
import pg from "pg";
import { spans } from "./instrument.mjs";
import { untilCached } from "./scenario.cjs";

const storage = new AsyncLocalStorage();
const client = new pg.Client(process.env.DATABASE_URL);
const server = createServer(() => {}).listen(0, "127.0.0.1");
const tracer = trace.getTracer("test");

function request(work) {
  const store = {};
  return storage.run(store, () =>
    tracer.startActiveSpan("request", async (span) => {
      await work();
      span.end();
      return { traceId: span.spanContext().traceId, store: new WeakRef(store) };
    }),
  );
}

async function readAndWrite(on) {
  await untilCached(async () => (await on.query("SELECT price FROM products WHERE id = 7")).rows);
  await on.query("UPDATE products SET price = price + 1");
}

const first = await request(async () => {
  await client.connect();
  await client.query("SELECT 1");
  globalThis.queries ??= (await import("ringcache/postgres/register")).queries;
  await readAndWrite(client);
});
const later = spans.length;
for (let i = 0; i < 3; i++) await request(() => readAndWrite(client));
// The application's own socket has the context of the request that opened it.
await client.end();
for (let i = 0; i < 50 && first.store.deref() !== undefined; i++) await sleep(20).then(() => gc());
const late = spans.slice(later).filter((span) => span.spanContext().traceId === first.traceId);
console.log(
  JSON.stringify({ late: late.map(({ name }) => name), isRetained: first.store.deref() !== undefined }),
);
server.close();

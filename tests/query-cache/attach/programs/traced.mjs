/** Prints the query spans of each step. */
import { equal } from "node:assert/strict";
import { trace } from "@opentelemetry/api";
import pg from "pg";
import { spans } from "./instrument.mjs";
import { untilCached } from "./scenario.cjs";

const client = new pg.Client(process.env.DATABASE_URL);
await client.connect();
const text = "SELECT price FROM products WHERE id = 7";
const parents = new Map();

/** Queues a statement with a promise and one with a callback, each under a parent of its own. */
function traced(step, sql) {
  const under = (name, work) =>
    trace.getTracer("test").startActiveSpan(name, async (span) => {
      parents.set(span.spanContext().spanId, `${step} ${name}`);
      equal(await new Promise((resolve) => work(() => resolve(trace.getActiveSpan()))), span);
      span.end();
    });
  return Promise.all([
    under("promise", (done) => client.query(sql).then(done, done)),
    under("callback", (done) => client.query(sql, done)),
  ]);
}

await traced("miss", text);
await untilCached(() => traced("repeat", text));
await traced("write", "UPDATE products SET price = 11");
await traced("error", "SELECT price / 0 FROM products");
await globalThis.queries?.close();
await traced("closed", text);
await client.end();

const own = spans.filter(({ attributes }) => /price/.test(attributes["db.query.text"]));
console.log(
  JSON.stringify({
    open: spans.filter(({ ended }) => !ended).map(({ name }) => name),
    calls: [...parents.values()],
    parents: own.map(({ parentSpanContext }) => parents.get(parentSpanContext?.spanId) ?? "none"),
  }),
);

/** A process's first statement, which waits while `ringcache/postgres/register` loads the rest of the package. */
import { expect, test } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { urlOf } from "../../support/servers/postgres.ts";
import { useServer } from "../shop.ts";
import { projectOf, silently, withObjects, withPool, writeAndFetch } from "./project.ts";

const { empty } = useServer();

const open = async () => projectOf(await empty());
const withOptions = (options: string) => withPool.replace("allowExitOnIdle", `${options} $&`);

/** The pool's options and the query's. */
const timeouts = [
  ["client", "query_timeout: 5000,", ""],
  ["query", "", "query_timeout: 5000"],
] as const;

test.for(timeouts)("doesn't wait for the hooks beyond the query_timeout of its %s", async ([, pool, own]) => {
  const { run } = await open();
  const code = `${withOptions(pool)}
    WebAssembly.compile = () => new Promise(() => {});
    console.log((await pool.query({ text: "SELECT 1", ${own} })).rowCount);`;
  expect(await run(code)).toEqual(silently("1"));
});

test("starts its query_timeout only after the package has loaded", async () => {
  const { run } = await open();
  const code = `${withOptions("query_timeout: 4000,")}
    import { Module } from "node:module";
    const { require } = Module.prototype;
    Module.prototype.require = function (id) {
      if (id === "./setup.cjs") console.log(Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4100));
      return require.call(this, id);
    };
    console.log(await price());`;
  expect(await run(code)).toEqual(silently("timed-out\n10"));
});

test.for(timeouts)("doesn't wait for a signal beyond the query_timeout of its %s", async ([, pool, own]) => {
  const { run } = await open();
  // The reply leaves less time than a write may otherwise wait.
  const code = `${withOptions(pool)} ${withObjects}
    queries.status();
    const client = await pool.connect();
    const text = "UPDATE products SET price = 1 WHERE id = 7 AND pg_sleep_until($1) IS NOT NULL";
    console.log((await client.query({ text, values: [new Date(Date.now() + 4100)], ${own} })).rowCount);
    client.release();`;
  const variables = { RINGCACHE_COORDINATION: urlOf(await freePort()) };
  expect(await run(code, variables)).toMatchObject({ code: 0, stdout: "1" });
});

test("shows at once if it is a write that takes a third of its query_timeout", async () => {
  const { serve, run } = await open();
  const write = writeAndFetch((await serve()).url).replace("= 0", "= 0 FROM pg_sleep(3)");
  expect(await run(withOptions("query_timeout: 9000,") + write)).toEqual(silently("0"));
});

test("shows at once if it is a write in pipeline mode", async () => {
  const { serve, run } = await open();
  expect(await run(withOptions("pipeline: true,") + writeAndFetch((await serve()).url))).toEqual(
    silently("0"),
  );
});

test("runs on a client that has no connection object, like that of pg-native", async () => {
  const { run } = await open();
  const code = `${withObjects}
    class Client { query() { console.log("sent"); } _pulseQueryQueue() {} }
    await queries.attach({ Client });
    new Client().query("SELECT 1");`;
  expect(await run(code)).toEqual(silently("sent"));
});

test("shares one reading of the definitions with the statements that follow it", async () => {
  const { run } = await open();
  const code = `${withPool} ${withObjects}
    import { Socket } from "node:net";
    const { write } = Socket.prototype;
    let readings = 0;
    Socket.prototype.write = function (...args) {
      if (String(args[0]).includes("AS set_returning")) readings++;
      return write.apply(this, args);
    };
    await Promise.all(Array.from({ length: 100 }, price));
    // This waits for the earlier statements on ringcache's connection.
    await queries.install(["products"]);
    await queries.sync();
    console.log(readings);`;
  const { stdout, stderr } = await run(code);
  expect(stdout, stderr).toMatch(/^[1-4]$/);
});

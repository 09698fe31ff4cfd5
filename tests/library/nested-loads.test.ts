/** Pages whose factories read a cached row, in three processes with default settings. */
import { expect, onTestFinished, test } from "vitest";
import { temporaryFolder } from "../releases/compatibility/stored-cluster.ts";
import { NodeProcess } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";
import { SharedProcess } from "../support/shared-process.ts";

const removals = [
  { rounds: 60, call: 'cache.invalidateTag("product")' },
  { rounds: 15, call: "cache.clear()" },
  { rounds: 15, call: "cache.deleteMany([...pages, row])" },
  { rounds: 15, call: "redis.del(...pages, row)" },
  { rounds: 15, call: "serverRedis.flushdb()" },
  { rounds: 15, call: 'post("/invalidate", { tag: "product" })' },
];

test("no page keeps an old row after the call that removed both, although a process stalls", async () => {
  const home = temporaryFolder();
  const apps = [1, 2, 3].map(() => new SharedProcess({ coordination: `${home}/store`, redis: true }));
  onTestFinished(async () => void (await Promise.all(apps.map((app) => app.kill()))));
  const [writer, reader, stalling] = apps as [SharedProcess, SharedProcess, SharedProcess];
  const inAll = <R>(code: string) => Promise.all(apps.map((app) => app.run<R>(code)));
  await inAll(`
    await cache.bindToProcess();
    const fs = process.getBuiltinModule("node:fs");
    const file = ${JSON.stringify(`${home}/row`)};
    const options = { ttl: "1h", tags: ["product"] };
    const loadRow = () => cache.getOrSet(row, () => fs.statSync(file).size, options);
    globalThis.changeRow = () => (fs.appendFileSync(file, "x"), fs.statSync(file).size);
    globalThis.pages = Array.from({ length: 20 }, (_, i) => "page:" + i);
    globalThis.readPage = (page) => cache.getOrSet(page, loadRow, options);`);
  const server = new NodeProcess({
    node: "http",
    nats: `${home}/store`,
    args: ["--role", "client", "--redis", "127.0.0.1:0"],
  });
  onTestFinished(async () => {
    server.signal("SIGKILL");
    await server.exited;
  });
  await server.serving();
  await writer.run(`
    globalThis.post = (path, body) => fetch("http://127.0.0.1:${server.httpPort}" + path, {
      method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body),
    }).then((response) => response.json());
    const { Redis } = process.getBuiltinModule("node:module").createRequire(process.argv[1])("ioredis");
    globalThis.redis = new Redis(await cache.redisUrl());
    globalThis.serverRedis = new Redis(${redisPort(server)}, "127.0.0.1");
    changeRow();`);

  for (const { rounds, call } of removals) {
    let outdated = 0;
    for (let round = 0; round < rounds; round++) {
      // Each round has a row in another partition.
      await inAll(`globalThis.row = "row:${round}"`);
      await writer.run("await cache.clear()");
      await reader.run(
        "for (let i = 0; i < 3; i++) await Promise.all(pages.map(readPage)), await cache.get(row)",
      );
      await reader.run(`
        globalThis.isReading = true;
        globalThis.reading = Promise.all(pages.map(async (page) => {
          while (isReading) await readPage(page), await new Promise((resolve) => setTimeout(resolve, 1));
        }));`);
      stalling.signal("SIGSTOP");
      const resumed = new Promise((resolve) => setTimeout(() => resolve(stalling.signal("SIGCONT")), 50));
      const version = await writer.run<number>(`const version = changeRow(); await ${call}; return version;`);
      await resumed;
      const seen = await inAll<number[]>("return Promise.all(pages.map(readPage))");
      if (seen.flat().some((one) => one !== version)) outdated++;
      await reader.run("isReading = false; await reading");
    }
    expect.soft(outdated, call).toBe(0);
  }
}, 300_000);

test.each([false, true])(
  "nested loads are stored right after a start or restart (data: %s)",
  async (hasData) => {
    const home = temporaryFolder();
    const options = { coordination: `${home}/store`, ...(hasData && { data: { dir: `${home}/data` } }) };
    for (const signal of ["SIGTERM", "SIGKILL", "SIGKILL"] as const) {
      const app = new SharedProcess(options);
      onTestFinished(async () => void (await app.kill()));
      await app.ready();
      const load = `
      const pages = Array.from({ length: 20 }, (_, i) => process.pid + ":" + i);
      await cache.getMany(pages);
      for (const page of pages) await cache.getOrSet(page, () => cache.getOrSet("row", () => 1));
      return (await cache.getMany(pages)).size;`;
      expect(await app.run(load)).toBe(20);
      app.signal(signal);
      await app.exited;
    }
  },
);

test("a DEL of one key doesn't keep nested loads from being stored", async () => {
  const options = { coordination: `${temporaryFolder()}/store`, redis: true };
  const apps = [new SharedProcess(options), new SharedProcess(options)];
  onTestFinished(async () => void (await Promise.all(apps.map((app) => app.kill()))));
  await Promise.all(apps.map((app) => app.ready()));
  const stored = await apps[0]!.run(`
    const { Redis } = process.getBuiltinModule("node:module").createRequire(process.argv[1])("ioredis");
    const redis = new Redis(await cache.redisUrl());
    const pages = Array.from({ length: 20 }, (_, i) => "page:" + i);
    for (const page of pages) await redis.del(page);
    for (const page of pages) await cache.getOrSet(page, () => cache.getOrSet("row", () => 1));
    return (await cache.getMany(pages)).size;`);
  expect(stored).toBe(20);
});

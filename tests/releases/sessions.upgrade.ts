/** Session stores, owners and near caches of 0.5.0 and of this release share their sessions. */
import { expect, onTestFinished, test } from "vitest";
import { Cluster } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf } from "./releases.ts";

const ids = Array.from({ length: 32 }, (_, i) => `id-${i}`);
const each = (value: unknown) => ids.map(() => value);

/** Executes `code` for each session. It sees `id`, and `call` for the methods of the process's own store. */
function forAll(child: SharedProcess, code: string): Promise<unknown[]> {
  return child.run(`
    globalThis.store ??= new (await import("ringcache/session")).RingcacheSessionStore(cache);
    const call = (method, ...args) =>
      new Promise((resolve, reject) => store[method](...args, (error, value) => (error ? reject(error) : resolve(value))));
    return Promise.all(${JSON.stringify(ids)}.map(async (id) => { ${code} }));`);
}

test("a change or a logout in either release holds at once in both, even against a request in progress", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, []);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const all: SharedProcess[] = [];
  for (const folder of [folderOf("55037c1d"), undefined, folderOf("55037c1d"), undefined])
    all.push(await cluster.add(new SharedProcess({ coordination: nats.url }, undefined, folder)).ready());
  const expectVisits = async (visits: number | null) => {
    for (const child of [...all, ...all])
      expect(await forAll(child, 'return (await call("get", id))?.visits')).toEqual(each(visits));
  };
  const load = 'globalThis[id] = await call("get", id);';
  const save = 'globalThis[id].visits++; await call("set", id, globalThis[id]);';
  for (const first of all.slice(0, 2)) {
    await forAll(first, 'await call("set", id, { cookie: {}, visits: 0 })');
    for (const [i, child] of all.entries()) {
      await forAll(child, load + save);
      await expectVisits(i + 1);
    }
    for (const child of all) await forAll(child, load);
    await forAll(first, 'await call("destroy", id)');
    for (const child of all) await forAll(child, save);
    await expectVisits(null);
  }
});

/** Nodes that meet a new or emptied NATS, and `ringcache recover --cluster`. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, expect, type TestContext, test } from "vitest";
import {
  adviceIn,
  changeAll,
  deploy,
  ids,
  keys,
  printedCommands,
  urlOf,
  valuesAt,
} from "../support/processes/deployment.ts";
import { eventually, settled } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";

const pair = ids.slice(0, 2);

async function newNats({ onTestFinished }: TestContext) {
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  return nats.url;
}

describe.concurrent("a new NATS server", () => {
  test.for([
    ["older", 0],
    ["younger", 1],
  ] as const)(
    "the %s of two nodes restarts on the new server, waits for the other, and no write is lost",
    async ([, i], context) => {
      const { nodes, spawn } = await deploy(context, pair);
      const url = await newNats(context);
      const [moved, staying] = [nodes[i]!, nodes[1 - i]!];
      await moved.terminate();
      const waiting = spawn(moved.id, undefined, url);
      expect((await waiting.logged("restore-waits")).msg).toContain(`${staying.id} still answers at`);
      const values = await changeAll(staying);

      // The moved node keeps waiting after the other has stopped, even across its own restart.
      await staying.terminate();
      const isAwaited = ({ msg }: { msg: string }) => msg.includes(`${staying.id} ran on another store`);
      await waiting.logged("restore-waits", 15_000, isAwaited);
      await waiting.terminate();
      const restarted = spawn(moved.id, undefined, url);
      await restarted.logged("restore-waits", 15_000, isAwaited);
      expect([...waiting.events("serving"), ...restarted.events("serving")]).toEqual([]);
      await settled(await Promise.all([spawn(staying.id, undefined, url).serving(), restarted.serving()]));
      expect(await valuesAt(restarted)).toEqual(values);
    },
  );

  test("a majority that restarts on the new server waits for the last node, and no write is lost", async (context) => {
    const { nodes, spawn } = await deploy(context, ids, ["--backups", "2"]);
    const url = await newNats(context);
    await Promise.all(nodes.slice(0, 2).map((node) => node.terminate()));
    const moved = pair.map((id) => spawn(id, undefined, url));
    // If one has the newer map, the other refers to it.
    const isExplained = ({ msg }: { msg: string }) => /node-3 still answers|has a newer map/.test(msg);
    for (const node of moved) await node.logged("start-waits", 30_000, isExplained);
    expect(await Promise.any(moved.map((node) => node.logged("restore-waits")))).toMatchObject({
      missing: "node-3",
    });
    const values = await changeAll(nodes[2]!);
    await nodes[2]!.terminate();
    moved.push(spawn("node-3", undefined, url));
    await settled(await Promise.all(moved.map((node) => node.serving())));
    expect(await valuesAt(moved[0]!)).toEqual(values);
  });

  test("a running node that reconnects to the new server waits for the other node, and no write is lost", async (context) => {
    const { nats, nodes, spawn } = await deploy(context, ["node-1"]);
    const url = await newNats(context);
    let target = nats.url;
    const sockets = new Set<Socket>();
    const proxy = createServer((near) => {
      const far = connect(Number(new URL(target).port), "127.0.0.1");
      for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
      near.pipe(far).pipe(near);
    });
    const cut = () => {
      for (const socket of sockets) socket.destroy();
    };
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    context.onTestFinished(() => void proxy.close());
    const moved = await spawn(
      "node-2",
      undefined,
      `nats://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    ).serving();
    await settled([nodes[0]!, moved]);
    target = url;
    cut();
    expect((await moved.logged("restore-waits", 30_000)).msg).toContain("node-1 still answers at");
    await settled(nodes, 60_000);
    const values = await changeAll(nodes[0]!);
    // The warning reflects the latest probe, which a busy node may answer too late.
    await context.expect
      .poll(async () => (await moved.status()).warnings.join())
      .toContain("node-1 still answers at");
    expect((await moved.http.get("key:1")).body).not.toMatchObject({ value: "key:1" });
    await nodes[0]!.terminate();
    const back = await spawn("node-1", undefined, url).serving(60_000);
    await settled([back, moved], 60_000);
    expect(await valuesAt(moved)).toEqual(values);
  });

  test("the manual's steps move a cluster to the new server, with data folders and without", async (context) => {
    const { nodes, shell, start } = await deploy(context, pair);
    await Promise.all(nodes.map((node) => node.terminate()));
    let store = await newNats(context);
    const withDisks = await start(pair, undefined, store);
    expect(await valuesAt(withDisks[0]!)).toEqual(keys);
    const [backup, restore] = printedCommands("operations/coordination.md", "Moving to another store");
    let running = withDisks;
    for (const label of ["first", "second"]) {
      const values = await changeAll(running[0]!, label);
      expect(await shell(backup!.replace("OLD", store))).toMatchObject({ code: 0 });
      await Promise.all(running.map((node) => node.terminate()));
      store = await newNats(context);
      running = await start(pair, [], store);
      expect(await shell(restore!.replace("NEW", store))).toMatchObject({ code: 0 });
      expect(await valuesAt(running[1]!)).toEqual(values);
    }
  });
});

describe.concurrent("recover --cluster", () => {
  test("a minority names the nodes that it waits for, and starts after the command that it prints", async (context) => {
    const common = ["--backups", "2", "--platform", "shop", "--lease", "1s", "--heartbeat", "250ms"];
    const { nats, nodes, killAll, path, shell, spawn, start } = await deploy(context, ids, common);
    const url = urlOf(nodes[0]!);
    await killAll();
    await nats.kill();
    nats.wipe();
    await nats.restart();
    const alone = spawn("node-1", ["--data", path("node-1"), "--http", new URL(url).host]);
    const advice = adviceIn((await alone.logged("restore-waits")).msg);
    const awaited = /node-[23], node-[23] may have a newer one/;
    expect(await shell(`ringcache status --url ${url}`)).toEqual({
      code: 1,
      text: expect.stringMatching(awaited),
    });
    expect(await (await fetch(`${url}/ready`)).text()).toMatch(awaited);
    await alone.kill();

    for (const mistyped of [advice.replace(" --platform shop", ""), advice.replace(/\w{16}/, "0".repeat(16))])
      expect(await shell(mistyped)).toEqual({
        code: 1,
        text: expect.stringContaining("nothing was changed"),
      });
    await start(["other-1"], ["--platform", "cache-platform"]);
    expect(await shell(advice)).toMatchObject({ code: 0 });
    const node = await spawn("node-1").serving(60_000);
    await eventually(
      () => valuesAt(node),
      (values) => values.join() === keys.join(),
      "all keys are served",
    );
  });

  test("a request for the wrong cluster keeps the nodes waiting until it is cancelled", async (context) => {
    const { nodes, shell, spawn } = await deploy(context, pair);
    const { epoch } = await nodes[0]!.status();
    const cancel = "ringcache recover --cancel";
    expect(await shell(cancel)).toEqual({ code: 1, text: expect.stringContaining("no pending recovery") });
    await Promise.all(nodes.map((node) => node.terminate()));
    expect(await shell("ringcache recover --cluster 0123456789abcdef --force")).toMatchObject({ code: 0 });
    const waiting = pair.map((id) => spawn(id));
    const { msg } = await waiting[0]!.logged("start-waits", 15_000, (line) => line.msg.includes(cancel));
    expect(await shell(adviceIn(msg))).toEqual({
      code: 0,
      text: expect.stringContaining("0123456789abcdef"),
    });
    await settled(await Promise.all(waiting.map((node) => node.serving())));
    expect(await valuesAt(waiting[0]!)).toEqual(keys);
    expect((await waiting[0]!.status()).epoch).toBeGreaterThan(epoch);
    expect(await shell(cancel)).toMatchObject({ code: 1 });
  });
});

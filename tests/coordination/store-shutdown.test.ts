/** Each kind of process stops while its coordination store is down. `store-shutdown.sim.test.ts` checks how soon. */
import { test } from "vitest";
import { LibraryProcess } from "../support/processes/library-process.ts";
import { Cluster, eventually } from "../support/processes/node-process.ts";
import { backends, startNatsStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

const frozen = {
  name: "NATS, which hangs",
  async start() {
    const server = await startNatsStore();
    const stop = server.stop.bind(server);
    return { ...server, terminate: () => server.pause(), stop: () => server.kill().then(stop) };
  },
};

test.concurrent.for([...backends, frozen])(
  "a server, createCache and sharedCache give up their handover, and name the store: $name",
  async ({ start }, { expect, onTestFinished }) => {
    const store = await start();
    const cluster = new Cluster(store.url, ["--partitions", "8"]);
    onTestFinished(() => cluster.end().finally(() => store.stop()));
    const options = { coordination: store.url, partitions: 8 };
    const [server, created, shared] = await Promise.all([
      cluster.start("server"),
      cluster.add(new LibraryProcess({ kind: "cache", options })).ready(),
      cluster.add(new SharedProcess({ ...options, hasLogger: false })).ready(),
    ]);
    await eventually(
      () => server.status(),
      (status) => status.members.length === 3 && status.unsettled_partitions === 0,
      "three members have settled",
    );
    await store.terminate();
    await Promise.all([server.terminate(), created.do("close"), shared.run("await cache.close()")]);

    const cause = /gave up.*(NATS|PostgreSQL|the coordination folder) at \S+ (is unreachable|fail: )/;
    expect(server.events("drain-incomplete")).toMatchObject([{ msg: expect.stringMatching(cause) }]);
    for (const application of [created, shared]) {
      await expect.poll(() => application.stderr).toMatch(cause);
      expect(application.stderr).not.toContain("drainTimeoutMs");
    }
  },
);

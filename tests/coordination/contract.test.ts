import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { systemRuntime as runtime } from "../../src/base/runtime.ts";
import type { Presence } from "../../src/coordination/coordination.ts";
import { MemoryCoordination, MemoryStore } from "../../src/coordination/memory.ts";
import { connectNats, isOlder, type NatsCoordination } from "../../src/coordination/nats/nats.ts";
import { silentLog } from "../../src/telemetry/log.ts";
import { freePort } from "../support/free-port.ts";
import { bytes, Recorder, text, until, written } from "../support/recorder.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";
import { coordinationContract } from "./contract.ts";

const log = silentLog;

coordinationContract("memory", async () => {
  const store = new MemoryStore(runtime);
  return {
    connect: async () => new MemoryCoordination(store),
    destroyBucket: async (name) => store.destroyBucket(name),
    end: async () => {},
  };
});

describe("over one nats-server", () => {
  let server: NatsServer;

  beforeAll(async () => {
    server = await startNatsServer();
  });
  afterAll(() => server.stop());
  beforeEach(({ onTestFailed }) => onTestFailed(() => console.log(server.output.slice(-4_000))));

  coordinationContract("nats", async () => ({
    connect: () => connectNats({ url: server.url, runtime, log }),
    destroyBucket: (name) => deleteStream(server.url, `KV_${name}`),
    end: async () => {
      for (const name of await streamNames(server.url)) await deleteStream(server.url, name);
    },
  }));

  it("creates file-backed buckets with one revision per key and no direct reads from replicas", async () => {
    const coordination = await connectNats({ url: server.url, runtime, log });
    await coordination.openBucket("made", { ttlMs: 5_000 });
    const connection = await connect({ servers: server.url });
    const info = await (await jetstream(connection).jetstreamManager()).streams.info("KV_made");
    expect(info.config).toMatchObject({
      allow_direct: false,
      max_msgs_per_subject: 1,
      storage: "file",
      max_age: 5_000_000_000,
      subjects: [expect.stringMatching(/^\$KV\.made\.[0-9a-f]{12}\.>$/)],
    });
    expect(coordination.serverVersion).toMatch(/^\d+\.\d+\.\d+/);
    await connection.close();
    await coordination.close();
  });

  it("shares one consumer among all of a node's watches of a bucket", async () => {
    const coordination = await connectNats({ url: server.url, runtime, log });
    const bucket = await coordination.openBucket("shared");
    const watches = [new Recorder(bucket), new Recorder(bucket), new Recorder(bucket)];
    for (const watch of watches) await watch.isCurrent();
    const connection = await connect({ servers: server.url });
    const { consumers } = await jetstream(connection).jetstreamManager();
    let listening = 0;
    for await (const { push_bound } of consumers.list("KV_shared")) if (push_bound === true) listening++;
    expect(listening).toBe(1);
    await connection.close();
    await coordination.close();
  });

  it("doesn't crash the server by reading a bucket while another node recreates it", async () => {
    const reader = await connectNats({ url: server.url, runtime, log });
    const creator = await connectNats({ url: server.url, runtime, log });
    const bucket = await reader.openBucket("recreated");
    for (let round = 0; round < 100; round++) {
      await deleteStream(server.url, "KV_recreated");
      const created = creator.openBucket("recreated");
      const isMissing = () =>
        bucket.get("a").then(
          () => false,
          (error) => /stream not found/.test(error.message),
        );
      while (await isMissing());
      await created;
    }
    expect(await bucket.get("a")).toBeUndefined();
    await reader.close();
    await creator.close();
  });

  it("rejects a value above the server's max_payload and names that setting", async () => {
    const coordination = await connectNats({ url: server.url, runtime, log });
    const bucket = await coordination.openBucket("large");
    await expect(bucket.create("a", new Uint8Array(2 * 1024 * 1024))).rejects.toMatchObject({
      code: "COORDINATION_REFUSED",
      message: expect.stringContaining("raise `max_payload`"),
    });
    await coordination.close();
  });

  it("tries the next of several servers", async () => {
    const url = `127.0.0.1:${await freePort()}, ${server.url}`;
    const coordination = await connectNats({ url, runtime, log });
    expect(coordination.status).toBe("connected");
    await coordination.close();
  });

  it("delivers a change within milliseconds", async () => {
    const coordination = await connectNats({ url: server.url, runtime, log });
    const bucket = await coordination.openBucket("latency");
    const arrivals = new Map<string, number>();
    let current = false;
    bucket.watch({
      change: (change) => arrivals.set(change.key, runtime.monotonicMs()),
      current: () => {
        current = true;
      },
      lost: () => {},
    });
    await until(() => current, "the watch is current");
    const waits: number[] = [];
    for (let n = 0; n < 50; n += 1) {
      const sentAt = runtime.monotonicMs();
      await bucket.create(`k${n}`, bytes("1"));
      await until(() => arrivals.has(`k${n}`), "the change arrives");
      waits.push((arrivals.get(`k${n}`) ?? 0) - sentAt);
    }
    waits.sort((a, b) => a - b);
    // Generous, for a machine that others use too: measured alone on loopback, the median was 0.5 ms over 300 writes.
    expect(waits[25]).toBeLessThan(100);
    await coordination.close();
  });
});

describe("nats, when the server fails", () => {
  let server: NatsServer;
  let coordination: NatsCoordination;

  beforeEach(async () => {
    server = await startNatsServer();
    coordination = await connectNats({ url: server.url, runtime, log, requestTimeoutMs: 1_000 });
  });
  afterEach(async () => {
    await coordination.close();
    await server.stop();
  });

  it.each(["SIGTERM", "SIGKILL"])("resumes watches and writes after a restart (%s)", async (signal) => {
    const bucket = await coordination.openBucket("b");
    const statuses: string[] = [];
    coordination.onStatus((status) => statuses.push(status));
    let revision = written(await bucket.create("a", bytes("1")));
    const seen = await new Recorder(bucket).isCurrent();
    if (signal === "SIGKILL") await server.kill();
    await server.restart();
    const writer = await connectNats({ url: server.url, runtime, log });
    const theirs = await writer.openBucket("b");
    revision = written(await theirs.update("a", bytes("2"), revision));
    await seen.sees("a=2", 5_000);
    await until(() => coordination.status === "connected", "connected again");
    revision = written(await bucket.update("a", bytes("3"), revision));
    await seen.sees("a=3");
    expect(seen.events).toEqual(["a=1", "current", "a=2", "a=3"]);
    expect(statuses).toEqual(["disconnected", "connected"]);
    expect(seen.ended).toEqual([]);
    await writer.close();
  });

  it("misses nothing that was written while the connection alone was down", async () => {
    const bucket = await coordination.openBucket("b");
    const seen = await new Recorder(bucket).isCurrent();
    const writer = await connectNats({ url: server.url, runtime, log });
    const theirs = await writer.openBucket("b");
    for (let round = 0; round < 5; round += 1) {
      await server.restart();
      await until(() => writer.status === "connected", "the writer is back");
      written(await theirs.create(`k${round}`, bytes("1")));
      await seen.sees(`k${round}=1`);
    }
    expect(seen.changes).toHaveLength(5);
    expect(seen.currents).toBe(1);
    await writer.close();
  });

  it("starts the same new generation on all nodes when the server returns without its data", async () => {
    const bucket = await coordination.openBucket("b", { ttlMs: 60_000 });
    const second = await connectNats({ url: server.url, runtime, log });
    const theirs = await second.openBucket("b", { ttlMs: 60_000 });
    const revision = written(await bucket.create("a", bytes("1")));
    const seen = await new Recorder(bucket).isCurrent();
    const also = await new Recorder(theirs).isCurrent();
    await server.kill();
    const waiting = bucket.update("a", bytes("2"), revision).catch((error: unknown) => error);
    server.wipe();
    await server.restart();
    await seen.sees("lost");
    await also.sees("lost");
    expect(await waiting).toMatchObject({ code: "COORDINATION_TIMEOUT" });
    expect(theirs.generation).toBe(bucket.generation);
    written(await bucket.create("a", bytes("3")));
    await seen.sees("a=3");
    await also.sees("a=3");
    expect(seen.events).toEqual(["a=1", "current", "lost", "a=3"]);
    expect(seen.ended).toEqual([]);
    await second.close();
    // The bucket was recreated with its original settings.
    const connection = await connect({ servers: server.url });
    const info = await (await jetstream(connection).jetstreamManager()).streams.info("KV_b");
    expect(info.config).toMatchObject({
      max_age: 60_000_000_000,
      max_msgs_per_subject: 1,
      allow_direct: false,
    });
    await connection.close();
  });

  it("detects data loss from a failed call before the watch would", async () => {
    const bucket = await coordination.openBucket("b");
    const seen = await new Recorder(bucket).isCurrent();
    await deleteStream(server.url, "KV_b");
    await expect(bucket.create("a", bytes("1"))).rejects.toMatchObject({ code: "COORDINATION_TIMEOUT" });
    await seen.sees("lost", 2_000);
    written(await bucket.create("a", bytes("1")));
  });

  it("uses a bucket created with the nats CLI", async () => {
    const connection = await connect({ servers: server.url });
    const manager = await jetstream(connection).jetstreamManager();
    await manager.streams.add({ name: "KV_tool", subjects: ["$KV.tool.>"], max_msgs_per_subject: 1 });
    const bucket = await coordination.openBucket("tool");
    written(await bucket.create("a.b", bytes("1")));
    const seen = await new Recorder(bucket).isCurrent();
    expect(seen.events).toEqual(["a.b=1", "current"]);
    await connection.close();
  });

  it("fails with COORDINATION_TIMEOUT while the server is paused, and recovers afterwards", async () => {
    const bucket = await coordination.openBucket("b");
    const revision = written(await bucket.create("a", bytes("1")));
    const seen = await new Recorder(bucket).isCurrent();
    await server.pause();
    await expect(bucket.update("a", bytes("2"), revision)).rejects.toMatchObject({
      code: "COORDINATION_TIMEOUT",
      outcome: "unknown",
    });
    await expect(bucket.get("a")).rejects.toMatchObject({ code: "COORDINATION_TIMEOUT" });
    await until(() => coordination.status === "disconnected", "the stopped server is noticed");
    server.resume();
    await until(() => coordination.status === "connected", "connected again");
    // The ambiguous write may have been stored, may still be pending, or may be lost.
    const isWritten = async (): Promise<boolean> => {
      const entry = await bucket.get("a");
      return (await bucket.update("a", bytes("3"), entry?.revision ?? 0)).written;
    };
    while (!(await isWritten()));
    await seen.sees("a=3");
    expect(seen.currents).toBe(1);
  });

  it("fails with COORDINATION_TIMEOUT and outcome none while the server is down", async () => {
    const bucket = await coordination.openBucket("b");
    await server.kill();
    await until(() => coordination.status === "disconnected", "disconnected");
    await expect(bucket.create("a", bytes("1"))).rejects.toMatchObject({
      code: "COORDINATION_TIMEOUT",
      outcome: "none",
    });
    const waiting = bucket.create("b", bytes("1")).catch((error: unknown) => error);
    await server.restart();
    await until(() => coordination.status === "connected", "connected again");
    await waiting;
    expect(await bucket.get("a")).toBeUndefined();
    expect(text((await bucket.get("b"))?.value) ?? "1").toBe("1");
  });

  it("reports presence as unknown while the server is down, and as present afterwards", async () => {
    const other = await connectNats({ url: server.url, runtime, log });
    other.answerAs("other");
    const sees = async (presence: Presence): Promise<void> => {
      while ((await coordination.seek("other", 100)) !== presence)
        await new Promise((resolve) => setImmediate(resolve));
    };
    await sees("present");
    await server.pause();
    expect(await coordination.seek("other", 100)).toBe("unknown");
    server.resume();
    await sees("present");
    await server.kill();
    await until(() => coordination.status === "disconnected", "disconnected");
    expect(await coordination.seek("other", 100)).toBe("unknown");
    await server.restart();
    await sees("present");
    await other.close();
  });

  it("closes while the server is down", async () => {
    const bucket = await coordination.openBucket("b");
    const seen = await new Recorder(bucket).isCurrent();
    await server.kill();
    await until(() => coordination.status === "disconnected", "disconnected");
    const waiting = bucket.get("a");
    const answer = expect(waiting).rejects.toMatchObject({ code: "CLOSED" });
    await coordination.close();
    await answer;
    expect(seen.ended).toMatchObject([{ code: "CLOSED" }]);
  });
});

it("a clustered NATS server isn't reported as the only one, since an absent node may be connected to another", async () => {
  const routes = [await freePort(), await freePort()];
  const start = (i: number) =>
    startNatsServer({
      args: ["--server_name", `s${i}`, "--cluster_name", "c"].concat(
        ["--cluster", `nats://127.0.0.1:${routes[i]}`],
        ["--routes", `nats://127.0.0.1:${routes[1 - i]}`],
      ),
    });
  const servers = await Promise.all([start(0), start(1)]);
  // They take a moment to elect a leader.
  const connected = async (url: string): Promise<NatsCoordination> =>
    connectNats({ url, runtime, log }).catch(() => connected(url));
  const nodes = await Promise.all(servers.map(({ url }) => connected(url)));
  const [one, two] = nodes.map(({ endpoint }) => endpoint);
  expect([one!.isOnly, two!.isOnly]).toEqual([false, false]);
  expect(one!.server).not.toBe(two!.server);
  nodes[0]!.answerAs("one");
  while ((await nodes[1]!.seek("one", 100)) !== "present")
    await new Promise((resolve) => setImmediate(resolve));
  await Promise.all(nodes.map((node) => node.close()));
  await Promise.all(servers.map((server) => server.stop()));
});

describe("nats, at start", () => {
  it("reports the URL without its password and suggests a fix when no server is listening", async () => {
    const port = await freePort();
    const url = `nats://me:secret@127.0.0.1:${port}`;
    const error = await connectNats({ url, runtime, log }).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: "COORDINATION_UNAVAILABLE" });
    const { message } = error as Error;
    expect(message).toContain(`nats://127.0.0.1:${port}`);
    expect(message).toContain("nats-server -js");
    expect(message).toContain("ringcache dev");
    expect(message).not.toContain("secret");
    expect(message).not.toContain("\n");
  });

  it("times out on a server that accepts the connection but never responds", async () => {
    const server = await startNatsServer();
    await server.pause();
    try {
      await expect(
        connectNats({ url: server.url, runtime, log, connectTimeoutMs: 500 }),
      ).rejects.toMatchObject({ code: "COORDINATION_UNAVAILABLE" });
    } finally {
      await server.stop();
    }
  });

  it("says when the server has no JetStream", async () => {
    const server = await startNatsServer({ jetstream: false });
    try {
      await expect(connectNats({ url: server.url, runtime, log })).rejects.toMatchObject({
        code: "COORDINATION_UNAVAILABLE",
        message: expect.stringContaining("has no JetStream"),
      });
    } finally {
      await server.stop();
    }
  });

  it("signs in with the URL's credentials and never shows them", async () => {
    const server = await startNatsServer({ args: ["--user", "me", "--pass", "s3cr@t"] });
    const address = `127.0.0.1:${server.port}`;
    try {
      const coordination = await connectNats({ url: `nats://me:s3cr%40t@${address}`, runtime, log });
      expect(coordination.location).toBe(`nats://${address}`);
      await coordination.close();
      const refused = connectNats({ url: `nats://me:wrong@${address}`, runtime, log });
      await expect(refused).rejects.toMatchObject({
        code: "COORDINATION_REFUSED",
        message: expect.stringContaining("credentials"),
      });
    } finally {
      await server.stop();
    }
  });

  it("identifies the server versions that need a clustering warning", () => {
    for (const version of ["2.9.10", "2.12.2", "2.11.9", "1.99.99", "unknown", ""]) {
      expect(isOlder(version, [2, 12, 3])).toBe(true);
    }
    for (const version of ["2.12.3", "2.12.4-RC.1", "2.13.0", "3.0.0"]) {
      expect(isOlder(version, [2, 12, 3])).toBe(false);
    }
  });
});

async function streamNames(url: string): Promise<string[]> {
  const connection = await connect({ servers: url });
  const manager = await jetstream(connection).jetstreamManager();
  const names: string[] = [];
  for await (const name of manager.streams.names()) names.push(name);
  await connection.close();
  return names;
}

async function deleteStream(url: string, stream: string): Promise<void> {
  const connection = await connect({ servers: url });
  const manager = await jetstream(connection).jetstreamManager();
  await manager.streams.delete(stream);
  await connection.close();
}

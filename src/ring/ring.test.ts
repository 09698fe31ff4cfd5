import { createServer } from "node:net";
import { expect, test } from "vitest";
import { freePort } from "../../tests/support/free-port.ts";
import { until } from "../../tests/support/recorder.ts";
import { systemRuntime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { tcpTransport } from "../peers/tcp.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import { joinRing } from "./index.ts";
import { Embedded } from "./member-options.ts";
import { Ring } from "./ring.ts";

test("a node that leaves after an incomplete drain stops serving its remaining partitions", async () => {
  const common = { coordination: new Embedded(), partitions: 64, backups: 1 };
  let start: () => void = () => {};
  let end: () => void = () => {};
  const begun = new Promise<void>((resolve) => {
    start = resolve;
  });
  const ended = new Promise<void>((resolve) => {
    end = resolve;
  });
  // This hook blocks the first few handovers, and the others queue behind them.
  const onRelease = (): Promise<void> => {
    start();
    return ended;
  };
  const one = await joinRing({
    ...common,
    node: "one",
    drainTimeoutMs: 300,
    onRelease,
    whenHookFails: "continue",
  });
  const two = await joinRing({ ...common, node: "two" });
  await begun;
  const owned = one.ownedPartitions().filter((partition) => one.serves(partition));
  expect(owned.length).toBeGreaterThan(0);
  const followed = new Promise<number[]>((resolve) => {
    two.on("map", (map) => {
      if (map.assignments.some(({ came }) => came === "promotion")) {
        resolve(owned.filter((partition) => one.serves(partition)));
      }
    });
  });
  const closed = one.close();
  expect(await followed).toEqual([]);
  expect(one.state).toBe("left");
  end();
  await closed;
  await two.close();
});

test("a fenced node that hasn't rejoined leaves immediately, without draining", async () => {
  // Expect two connections: the other node's link, and the probe from the node that is rejoining.
  let connections = 0;
  let probed = (): void => {};
  const silent = createServer((socket) => {
    socket.on("error", () => {});
    if (++connections === 2) probed();
  });
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  const { port } = silent.address() as { port: number };
  const coordination = new Embedded();
  const common = { coordination, partitions: 8, backups: 1, drainTimeoutMs: 60_000 };
  const one = await joinRing({ ...common, node: "one" });
  const two = await joinRing({ ...common, node: "two" });
  const comingBack = new Promise<void>((resolve) => {
    probed = resolve;
  });
  // Give its record to another incarnation.
  const members = await new MemoryCoordination(coordination.store).openBucket("cache-platform-members");
  const renewOther = async (beat: number): Promise<void> => {
    for (let written = false; !written;) {
      const { value, revision } = (await members.get("two"))!;
      const record = { ...JSON.parse(Buffer.from(value).toString()), incarnation: "another", port, beat };
      written = (await members.update("two", Buffer.from(JSON.stringify(record)), revision)).written;
    }
  };
  await renewOther(1);
  await comingBack;
  // The other incarnation is alive, so this attempt to rejoin fails, and no other follows.
  await renewOther(2);
  await two.close();
  expect(two.state).toBe("closed");
  await one.close();
  silent.close();
});

test("a node that is repeatedly declared dead backs off before rejoining, and logs why", async () => {
  const coordination = new Embedded();
  const lines: string[] = [];
  const note = ({ event }: { event: string }, message: string): void =>
    void lines.push(`${event}: ${message}`);
  const log: Log = { debug: () => {}, info: () => {}, warn: note, error: note };
  const one = await joinRing({ coordination, node: "one", partitions: 8 });
  const two = await joinRing({ coordination, node: "two", partitions: 8, log });
  const members = await new MemoryCoordination(coordination.store).openBucket("cache-platform-members");
  const markDead = async (): Promise<void> => {
    const { incarnation } = two;
    for (let written = false; !written;) {
      const { value, revision } = (await members.get("two"))!;
      const record = { ...JSON.parse(Buffer.from(value).toString()), dead: true };
      written = (await members.update("two", Buffer.from(JSON.stringify(record)), revision)).written;
    }
    await until(() => two.incarnation !== incarnation, "the node fences itself");
    await until(() => two.isMember, "the node has rejoined");
  };
  await markDead();
  expect(lines.filter((line) => line.startsWith("fenced-again"))).toEqual([]);
  await markDead();
  expect(lines).toContainEqual(
    expect.stringMatching(
      /^fenced-again: this node was declared dead again: no member reports it unreachable at 127\.0\.0\.1:\d+; rejoining in 1000 ms/,
    ),
  );
  await Promise.all([one.stop(), two.stop()]);
});

test("a ring whose partition host can't be created is stopped, and frees its port", async () => {
  const port = await freePort();
  const options = {
    config: {
      ...defaultNodeConfig,
      node: "one",
      peerHost: "127.0.0.1",
      advertiseHost: "127.0.0.1",
      peerPort: port,
    },
    coordination: new MemoryCoordination(new MemoryStore(systemRuntime)),
    runtime: systemRuntime,
    transport: tcpTransport,
    log: silentLog,
  };
  const host = (): never => {
    throw new Error("no host");
  };
  await expect(Ring.join({ ...options, host })).rejects.toThrow("no host");
  await (await Ring.join(options)).close();
});

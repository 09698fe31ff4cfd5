import { once } from "node:events";
import { Server, type Socket } from "node:net";
import { Worker } from "node:worker_threads";
import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { systemRuntime } from "../base/runtime.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import { ClientListener } from "./client-listener.ts";

interface TestConnection {
  readonly name: string;
  silent: boolean;
  idle: boolean;
  destroyed: boolean;
  destroy(): void;
}

function connection(name: string, { silent = false, idle = false } = {}): TestConnection {
  return {
    ...{ name, silent, idle, destroyed: false },
    destroy() {
      this.destroyed = true;
    },
  };
}

function newListener(connectionsMax: number) {
  const runtime = new ManualRuntime();
  const refused: string[] = [];
  const logged: unknown[] = [];
  const log: Log = { ...silentLog, warn: (fields) => void logged.push(fields) };
  const listener = new ClientListener<TestConnection>({
    ...{ api: "http", who: "HTTP", connectionsMax, runtime, log, closeTimeoutMs: 0, closeGraceMs: 0 },
    receivedBytes: ({ silent }) => (silent ? 0 : 1),
    isIdle: ({ idle }) => idle,
    isBusy: ({ idle }) => !idle,
    refuse: ({ name }) => void refused.push(name),
  });
  return { runtime, refused, logged, listener };
}

test("a full server refuses the oldest silent connection, then an idle one, then the new one", () => {
  const { listener, refused } = newListener(4);
  const early = connection("early", { silent: true });
  listener.enter(early);
  listener.enter(connection("silent 1", { silent: true }));
  listener.enter(connection("silent 2", { silent: true }));
  listener.enter(connection("idle", { idle: true }));
  early.silent = false;
  for (const name of ["a", "b", "c", "d"]) listener.enter(connection(name));
  expect(refused).toEqual(["silent 1", "silent 2", "idle", "d"]);
});

test("an idle connection is found however many busy ones are older", () => {
  const { listener, refused } = newListener(100);
  for (let i = 0; i < 99; i++) listener.enter(connection(`busy ${i}`));
  listener.enter(connection("idle", { idle: true }));
  for (let i = 0; i < 10 && !refused.includes("idle"); i++) listener.enter(connection(`new ${i}`));
  expect(refused).toContain("idle");
});

test("a closed connection frees its slot", () => {
  const { listener, refused } = newListener(1);
  const first = connection("first");
  listener.enter(first);
  listener.left(first);
  listener.enter(connection("second"));
  expect(refused).toEqual([]);
});

test("when too many refused connections linger, the oldest are closed immediately", () => {
  const { listener, refused } = newListener(8);
  const many = Array.from({ length: 20 }, (_, i) => connection(`g${i}`, { silent: true }));
  for (const each of many) listener.enter(each);
  expect(refused).toHaveLength(12);
  expect(many.filter(({ destroyed }) => destroyed).map(({ name }) => name)).toEqual(
    many.slice(0, 10).map(({ name }) => name),
  );
});

test("refused connections are logged at most once a minute, with their count", async () => {
  const { listener, logged, runtime } = newListener(1);
  for (let i = 0; i < 10; i++) listener.enter(connection(`g${i}`));
  expect(logged).toEqual([{ event: "door-full", door: "http", connectionsMax: 1, refused: 1 }]);
  await runtime.advance(60_000);
  listener.enter(connection("late"));
  expect(logged).toHaveLength(2);
  expect(logged[1]).toMatchObject({ refused: 9 });
});

/**
 * A worker that opens connections, sends a request on each, signals when all are connected, and reports how
 * many were answered.
 */
const clients = `
  const { connect } = require("node:net");
  const { workerData: { port, count, opened }, parentPort } = require("node:worker_threads");
  let [open, ended, answered] = [0, 0, 0];
  for (let i = 0; i < count; i++) {
    const socket = connect(port, "127.0.0.1", () => {
      socket.write("request");
      if (++open < count) return;
      Atomics.store(opened, 0, 1);
      Atomics.notify(opened, 0);
    });
    socket.on("data", () => answered++);
    socket.on("error", () => {});
    socket.on("close", () => ++ended === count && parentPort.postMessage(answered));
  }
`;

test("a draining server answers clients that are still in the accept backlog", async () => {
  const listener = new ClientListener<Socket>({
    ...{ api: "http", who: "HTTP", connectionsMax: 1_000, runtime: systemRuntime, log: silentLog },
    ...{ closeTimeoutMs: 60_000, closeGraceMs: 100 },
    receivedBytes: ({ bytesRead }) => bytesRead,
    isIdle: () => false,
    isBusy: ({ writableLength }) => writableLength > 0,
    refuse: (socket) => socket.destroy(),
  });
  const server = new Server((socket) => {
    socket.on("data", () => socket.write("answer"));
    socket.on("close", () => listener.left(socket));
    listener.enter(socket);
  });
  const port = await listener.open(server, "127.0.0.1", 0);
  const opened = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(clients, { eval: true, workerData: { port, count: 200, opened } });
  const answered = once(worker, "message");
  // This thread accepts nothing meanwhile.
  Atomics.wait(opened, 0, 0);
  await listener.drain();
  expect(await answered).toEqual([200]);
});

import { randomUUID } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { Joining, notJoinedError } from "../node/joining.ts";
import { isWorkerStarting, StartingWorker } from "./starting-workers.ts";

function newWorker(url = "postgres://app:secret@db/shop", clusterName: string = randomUUID()) {
  const runtime = new ManualRuntime();
  const worker = new StartingWorker(runtime, { kind: "postgres", url }, clusterName);
  onTestFinished(() => worker.end());
  return { runtime, worker, joining: new Joining(runtime, () => {}) };
}

// The test runner's other workers are siblings of this process, so the real list of new workers varies.
const isStarting = (worker: StartingWorker, newWorkers: string[] = []) =>
  isWorkerStarting(worker.name, newWorkers);

const stuck = (cause?: Error) => ({ isOverdue: true, isStuck: true, error: notJoinedError(cause) });

test("a worker counts as starting until it has joined, so that it never waits for itself", async () => {
  const { worker, joining } = newWorker();
  expect(await isStarting(worker)).toBe(true);
  worker.follow(joining);
  joining.update(stuck());
  expect(await isStarting(worker), "a slow join hasn't failed").toBe(true);
  joining.succeed();
  expect(await isStarting(worker)).toBe(false);
});

test("a worker whose attempt to join has failed doesn't count as starting", async () => {
  const { worker, joining } = newWorker();
  worker.follow(joining);
  joining.update(stuck(new Error("the port is in use")));
  await joining.joinedOrStuck();
  expect(await isStarting(worker)).toBe(false);
});

test("a worker that leaves its cache unused counts as starting again only when its node starts", async () => {
  const { runtime, worker, joining } = newWorker();
  await runtime.advance(10_000);
  expect(await isStarting(worker)).toBe(false);
  worker.follow(joining);
  expect(await isStarting(worker)).toBe(true);
});

test("a new worker counts as starting while it loads its modules, and not after it has joined", async () => {
  const { worker, joining } = newWorker();
  worker.follow(joining);
  joining.succeed();
  expect(await isStarting(worker, [`${process.pid + 1}`])).toBe(true);
  expect(await isStarting(worker, [`${process.pid}`])).toBe(false);
});

test("a worker's name depends on its store and cluster name, but not on its credentials", () => {
  const nameOf = (url: string, clusterName = "shop") => newWorker(url, clusterName).worker.name;
  const name = nameOf("postgres://app:secret@db/shop");
  expect(nameOf("postgres://app@db/shop?password=other")).toBe(name);
  expect([nameOf("postgres://db/blog"), nameOf("postgres://db/shop", "blog")]).not.toContain(name);
});

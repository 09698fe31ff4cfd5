/** Tests script-based lock packages, with clients on different nodes. */
import { Redlock } from "@sesamecare-oss/redlock";
import { Redis } from "ioredis";
import { MultiSemaphore, Mutex, Semaphore } from "redis-semaphore";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { loadTexts, scripts } from "../scripting/package-scripts.ts";

let subject: RedisSubject;
let clients: [Redis, Redis];

beforeAll(async () => {
  subject = await startRedisSubject();
  clients = [new Redis(subject.ports[0]), new Redis(subject.ports[2])];
});
afterAll(async () => {
  for (const client of clients ?? []) client.disconnect();
  await subject?.end();
});

test("Redlock: a multi-key lock blocks other clients from each of its keys", async () => {
  const [one, other] = clients.map((client) => new Redlock([client], { retryCount: 0 })) as [
    Redlock,
    Redlock,
  ];
  const lock = await one.acquire(["{r}1", "{r}2"], 60_000);
  await expect(other.acquire(["{r}2"], 60_000)).rejects.toThrow("quorum");
  const extended = await lock.extend(90_000);
  await expect(other.acquire(["{r}1"], 60_000)).rejects.toThrow("quorum");
  await extended.release();
  await (await other.acquire(["{r}2"], 60_000)).release();
});

test("redis-semaphore: a mutex, a semaphore and a multi-permit semaphore enforce their limits", async () => {
  const [one, other] = clients;
  const options = { refreshInterval: 0, lockTimeout: 60_000, acquireAttemptsLimit: 1 };
  const [first, second] = [new Mutex(one, "m", options), new Mutex(other, "m", options)];
  expect([await first.tryAcquire(), await second.tryAcquire()]).toEqual([true, false]);
  await first.release();
  expect(await second.tryAcquire()).toBe(true);
  const semaphores = [one, other, one].map((client) => new Semaphore(client, "s", 2, options));
  const taken: boolean[] = [];
  for (const semaphore of semaphores) taken.push(await semaphore.tryAcquire());
  expect(taken).toEqual([true, true, false]);
  const places = [one, other].map((client) => new MultiSemaphore(client, "p", 3, 2, options));
  expect([await places[0]!.tryAcquire(), await places[1]!.tryAcquire()]).toEqual([true, false]);
  await places[0]!.release();
  expect(await places[1]!.tryAcquire()).toBe(true);
  await expect(new MultiSemaphore(one, "q", 9_000, 5_000, options).tryAcquire()).rejects.toThrow(
    "4000 permits",
  );
});

test("Redisson: an unlock, also in a transaction, notifies a waiter on another node", async (context) => {
  needsPrograms(context, "mvn");
  const wanted = scripts.filter(({ sentBy }) => /^Redisson.*, (un)?lock$/.test(sentBy));
  const texts = await loadTexts(wanted);
  const textOf = (what: string): string =>
    texts.get(wanted.find(({ sentBy }) => sentBy.endsWith(what))!.sha1)!;
  const [one, other] = clients;
  const waiting = other.duplicate();
  const heard: string[] = [];
  waiting.on("message", (channel, message) => heard.push(`${channel} ${message}`));
  await waiting.subscribe("free:{l}");
  const lock = (client: Redis, holder: string): Promise<unknown> =>
    client.eval(textOf(", lock"), 1, "l", 60_000, holder);
  expect([await lock(one, "a"), await lock(one, "a")]).toEqual([null, null]);
  expect(await lock(other, "b")).toBeGreaterThan(50_000);
  const unlock = (id: string) =>
    [textOf(", unlock"), 3, "l", "free:{l}", `{l}:${id}`, "0", 60_000, "a", "PUBLISH", 60_000] as const;
  expect(await one.eval(...unlock("1"))).toBe(0);
  expect(heard).toEqual([]);
  expect(
    await one
      .multi()
      .eval(...unlock("2"))
      .exec(),
  ).toEqual([[null, 1]]);
  await expect.poll(() => heard).toEqual(["free:{l} 0"]);
  expect(await lock(other, "b")).toBeNull();
  waiting.disconnect();
});

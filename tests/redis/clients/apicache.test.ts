/**
 * Tests apicache, which uses node-redis 3 and stores whole responses in hashes. Two servers each connect to a
 * different node.
 */
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import express, { type RequestHandler } from "express";
import { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";

/** These packages have no type definitions. */
interface ApiCache {
  options(given: { readonly redisClient: OldClient }): ApiCache;
  newInstance(): ApiCache;
  middleware(duration: string): RequestHandler;
}
interface OldClient {
  quit(): void;
}
const require = createRequire(import.meta.url);
const apicache = require("apicache") as ApiCache;
const { createClient } = require("redis3") as { createClient(port: number): OldClient };

let subject: RedisSubject;
const closings: (() => unknown)[] = [];

beforeAll(async () => {
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());
afterEach(async () => {
  for (const close of closings.splice(0)) await close();
});

let made = 0;

async function startServer(port: number): Promise<string> {
  const redisClient = createClient(port);
  const cache = apicache.newInstance().options({ redisClient });
  const app = express();
  app.get("/made", cache.middleware("1 minute"), (_request, response) => {
    made++;
    response.json({ made });
  });
  const server = await new Promise<ReturnType<typeof app.listen>>((resolve) => {
    const listening = app.listen(0, "127.0.0.1", () => resolve(listening));
  });
  closings.push(
    () => server.close(),
    () => redisClient.quit(),
  );
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/made`;
}

test("apicache serves a response that another server has cached", async () => {
  const [one, two] = [await startServer(subject.ports[0]), await startServer(subject.ports[1])];
  const client = new Redis(subject.ports[2]);
  closings.push(() => client.disconnect());
  expect(await (await fetch(one)).json()).toEqual({ made: 1 });
  // apicache stores the response only after sending it.
  await vi.waitFor(async () => expect(await client.ttl("/made")).toBeGreaterThan(50), 10_000);
  for (const url of [two, one, two]) expect(await (await fetch(url)).json()).toEqual({ made: 1 });
  expect(await client.type("/made")).toBe("hash");
});

import { beforeEach, expect, test } from "vitest";
import { RingcacheError } from "../../base/errors.ts";
import type { CoordinationStatus } from "../../coordination/coordination.ts";
import { silentLog } from "../../telemetry/log.ts";
import { StoreHealth } from "./store-health.ts";

const noAnswer = new RingcacheError("COORDINATION_TIMEOUT", "NATS didn't answer");
const noRoom = new RingcacheError("COORDINATION_REFUSED", "NATS has no room");

let coordination: { status: CoordinationStatus; name: string; location: string; watchFailure: string };
let events: unknown[];
let health: StoreHealth;

beforeEach(() => {
  coordination = { status: "connected", watchFailure: "", name: "NATS", location: "nats://store" };
  events = [];
  const write = ({ event }: { event: string }): void => void events.push(event);
  health = new StoreHealth(coordination, { ...silentLog, warn: write, info: write });
});

test("a rejected write is reported immediately, until the same writer succeeds", () => {
  const [heartbeat, coordinator] = [health.writer("heartbeat"), health.writer("coordinator")];
  heartbeat(noRoom);
  heartbeat(noRoom);
  expect(health.problem).toBe("NATS has no room");
  coordinator();
  expect(health.problem).toBe("NATS has no room");
  heartbeat();
  expect(health.problem).toBe("");
  expect(events).toEqual(["store-refuses", "store-takes"]);
});

test("unanswered writes are reported from the second consecutive one", () => {
  const heartbeat = health.writer("heartbeat");
  heartbeat(noAnswer);
  heartbeat();
  heartbeat(noAnswer);
  expect(health.problem).toBe("");
  heartbeat(noAnswer);
  expect(health.problem).toBe("NATS didn't answer");
});

test("no write problem is reported while the store is disconnected", () => {
  const heartbeat = health.writer("heartbeat");
  coordination.status = "disconnected";
  for (let i = 0; i < 5; i++) heartbeat(noAnswer);
  expect(events).toEqual([]);
  coordination.status = "connected";
  heartbeat(noRoom);
  coordination.status = "disconnected";
  expect(health.problem).toBe("");
});

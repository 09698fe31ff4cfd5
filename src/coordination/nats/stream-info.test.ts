import type { JetStreamManager } from "@nats-io/jetstream";
import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { completeStreamInfo } from "./stream-info.ts";

const created = "2026-01-01T00:00:00Z";

async function infoOfStreamCreatedAfter(delayMs: number) {
  const runtime = new ManualRuntime();
  const atMs = runtime.nowMs + delayMs;
  const info = async () => ({ created: runtime.nowMs < atMs ? "0001-01-01T00:00:00Z" : created });
  const manager = { streams: { info } } as unknown as JetStreamManager;
  const outcome = completeStreamInfo({ manager, runtime }, "KV_a").catch((error) => error);
  await runtime.advance(delayMs);
  return outcome;
}

test("a NATS stream is described only once its creation is complete", async () => {
  expect(await infoOfStreamCreatedAfter(50)).toEqual({ created });
});

test("waiting for the creation of a NATS stream times out", async () => {
  expect(await infoOfStreamCreatedAfter(60_000)).toMatchObject({
    code: "COORDINATION_TIMEOUT",
    outcome: "none",
  });
});

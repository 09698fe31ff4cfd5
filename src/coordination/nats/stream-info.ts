/**
 * Before 2.9.15, nats-server answers requests for a stream that it is still creating. It then reports no creation time,
 * and crashes if it is asked for a message or for the subjects. Nodes race to create their streams, both at the first
 * start and after NATS has lost its data. The version is unknown behind a leaf node, so all servers are treated alike.
 */
import type { StreamInfo } from "@nats-io/jetstream";
import { RingcacheError } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import type { NatsSession } from "./session.ts";

/** The zero value of Go's `time.Time`. */
const noTime = "0001-01-01T00:00:00Z";
const retryMs = 10;
const attemptsMax = 100;

/** Waits until the stream's creation is complete. Rejects with the client's error if there is no such stream. */
export async function completeStreamInfo(
  { manager, runtime }: Pick<NatsSession, "manager" | "runtime">,
  stream: string,
): Promise<StreamInfo> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const info = await manager.streams.info(stream);
    if (info.created !== noTime) return info;
    await sleep(runtime, retryMs);
  }
  throw new RingcacheError("COORDINATION_TIMEOUT", `NATS is still creating the stream ${stream}.`, {
    outcome: "none",
  });
}

import { expect, test } from "vitest";
import { ManualRuntime } from "../../../../tests/support/manual-runtime.ts";
import { silentLog } from "../../../telemetry/log.ts";
import { Namespaces } from "../../../telemetry/metrics/namespaces.ts";
import { DirectNode } from "../../node/direct-node.ts";
import { Flag } from "../shared/messages.ts";
import { NodeServer } from "./node-server.ts";

test.each([
  ["the first thread", false],
  ["the successor of a dead thread", true],
])("calls fail with CLOSED if a signal and close() both reach %s while it joins", async (_, hasJoined) => {
  const handle = new DirectNode({
    runtime: new ManualRuntime(),
    log: silentLog,
    requestDeadlineMs: 5_000,
    startTimeoutMs: 30_000,
    namespaces: new Namespaces(),
    start: ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)),
  });
  const errorCodes = new Map<number, string | undefined>();
  const server = new NodeServer({
    handle,
    flags: new Int32Array(new SharedArrayBuffer(4 * Object.keys(Flag).length)),
    post(message) {
      if ("type" in message && message.type === "reply") errorCodes.set(message.id, message.error?.code);
    },
  });
  server.receive({ type: "call", id: 1, method: "drain", args: [hasJoined] });
  server.receive({ type: "call", id: 2, method: "leave", args: [] });
  await expect.poll(() => [...errorCodes.values()]).toEqual([undefined, undefined]);
  server.receive({ type: "call", id: 3, method: "status", args: [] });
  await expect.poll(() => errorCodes.get(3)).toBe("CLOSED");
});

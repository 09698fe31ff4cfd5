import { createSecretKey } from "node:crypto";
import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { silentLog } from "../telemetry/log.ts";
import { Dial } from "./dial.ts";
import { Protections } from "./protection.ts";
import { SilenceWatch } from "./silence.ts";
import type { StreamHandlers } from "./transport.ts";

test("a lingering connection reports a clean close that a busy machine sends late", async () => {
  const runtime = new ManualRuntime();
  let connection: StreamHandlers | undefined;
  const stream = { remote: "", queuedBytes: 0, write() {}, pause() {}, resume() {}, end() {}, destroy() {} };
  const self = { id: "b", incarnation: "b1" };
  const context = {
    ...{
      runtime,
      log: silentLog,
      platform: "p",
      self,
      protocols: [2, 3] as const,
      secrets: [createSecretKey(Buffer.alloc(32))],
      access: { publicKinds: [], knows: () => true, lookUp: async () => true },
      protections: new Protections(undefined),
      handlers: [],
      noticeSources: [],
      noticeHandlers: new Map(),
      orderedKinds: [],
      transientKinds: [],
    },
    ...{ inFlightCallsMax: 1, queuedBytesMax: 1, connectTimeoutMs: 1 },
    silence: new SilenceWatch(runtime, 1),
    carrierFrom: () => undefined,
    linkEvent: () => {},
    transport: {
      listen: () => Promise.reject(new Error("nobody dials here")),
      connect: (_host: string, _port: number, handlers: StreamHandlers) => {
        connection = handlers;
        return stream;
      },
    },
  };
  const owner = { opened() {}, answer() {}, ended() {} };
  const dial = new Dial(context, { id: "a", incarnation: "a1", host: "h", port: 1 }, 1_000, owner);
  let reported = false;
  dial.linger(() => {
    reported = true;
  });
  await runtime.advance(400);
  connection!.close({ refused: false, error: undefined });
  expect(reported).toBe(true);
});

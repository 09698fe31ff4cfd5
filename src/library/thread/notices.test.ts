import { expect, test } from "vitest";
import { silentLog } from "../../telemetry/log.ts";
import { deliver } from "./application/notice-delivery.ts";
import { NoticeSender } from "./node/notice-sender.ts";
import { type Notice, newFlags } from "./shared/messages.ts";

test("log lines for a blocked application are dropped beyond a limit, and counted once it reads again", () => {
  const flags = newFlags();
  const port: Notice[] = [];
  const { log } = new NoticeSender(flags, (notice) => port.push(structuredClone(notice)));
  const lines: object[] = [];
  const read = (): void => {
    for (const notice of port.splice(0))
      deliver(notice, flags, { ...silentLog, warn: (fields) => lines.push(fields) }, undefined);
  };
  for (let i = 0; i < 5_000; i++) log.error({ event: "defect", err: () => "can't be cloned" }, "");
  expect(port).toHaveLength(4_096);
  read();
  log.info({ event: "ready", tookMs: 1 }, "");
  read();
  expect(lines).toEqual([{ event: "log-dropped", lines: 904 }]);
});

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

test("a logged error keeps its name, code, stack and cause", () => {
  const flags = newFlags();
  const lines: object[] = [];
  const application = { ...silentLog, error: (fields: object) => lines.push(fields) };
  const { log } = new NoticeSender(flags, (notice) =>
    deliver(structuredClone(notice), flags, application, undefined),
  );
  const cause = new Error("inner", { cause: () => "can't be cloned" });
  const err = Object.assign(new RangeError("outer", { cause }), { code: "ERR_OUT_OF_RANGE" });
  log.error({ event: "defect", err }, "");
  const { name, code, stack } = err;
  expect(lines).toMatchObject([{ err: { name, code, stack, cause: { stack: cause.stack } } }]);
});

import { expect, test } from "vitest";
import { InternalErrors } from "../../telemetry/log.ts";
import { createLog, type LogOptions, type RootLog } from "./log.ts";

async function linesOf(options: Omit<LogOptions, "sink">, write: (log: RootLog) => void): Promise<string[]> {
  const lines: string[] = [];
  const internalErrors = new InternalErrors();
  const sink = { write: (line: string) => void lines.push(line), recovered: () => {}, internalErrors };
  write(await createLog({ ...options, sink }));
  for (const line of lines) expect(line).toMatch(/^[^\n]+\n$/);
  return lines;
}

test("json: one object per event, with its fields", async () => {
  const [line = ""] = await linesOf({ level: "info", format: "json" }, (log) =>
    log
      .child({ node: "node-1" })
      .info({ event: "serving", http: "h:1", platform: "p", coordination: "n" }, "serving on h:1"),
  );
  expect(JSON.parse(line)).toEqual({
    level: "info",
    time: expect.stringMatching(/^\d{4}-\d\d-\d\dT/),
    node: "node-1",
    event: "serving",
    http: "h:1",
    platform: "p",
    coordination: "n",
    msg: "serving on h:1",
  });
});

test("human: one line per event, even if it includes an error", async () => {
  const lines = await linesOf({ level: "info", format: "human" }, (log) => {
    log.info({ event: "serving", http: "h:1", platform: { a: [1, 2] }, coordination: "n" }, "serving");
    log.error({ event: "defect", err: new Error("broken") }, "a bug");
  });
  expect(lines).toHaveLength(2);
  expect(lines[0]).toMatch(/INFO.*serving.*"event":"serving"/);
  expect(lines[1]).toMatch(/ERROR.*a bug.*broken/);
});

test("a repeated internal error is logged only once", async () => {
  const lines = await linesOf({ level: "info", format: "json" }, (log) => {
    const child = log.child({ node: "node-1" });
    for (const what of ["a", "b", "a", "a"]) {
      child.error({ event: "defect-survived", where: "http", err: new Error(what) }, "a bug");
    }
  });
  expect(lines.map((line) => JSON.parse(line).err.message)).toEqual(["a", "b"]);
});

test("events below the log level are not written", async () => {
  const write = (log: RootLog): void => {
    log.debug({ event: "stranger", remote: "r", code: "c" }, "a");
    log.warn({ event: "rejoin-failed", error: "e" }, "b");
  };
  expect(await linesOf({ level: "warn", format: "json" }, write)).toHaveLength(1);
  expect(await linesOf({ level: "silent", format: "json" }, write)).toHaveLength(0);
});

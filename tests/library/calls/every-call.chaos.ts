/** Real applications call every method with default options, while processes and NATS hang and die. Every call must end. */
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { tablesSql } from "../../simulation/calls/adapter-calls.ts";
import { pause } from "../../support/chaos/stage.ts";
import { Program } from "../../support/processes/node-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";

const script = fileURLToPath(new URL("every-call-child.mjs", import.meta.url));
const waitMsMax = 90_000;

test.each(["sharedCache", "createCache"])(
  "every call of %s and the adapters ends by its deadline through pauses, outages and a kill",
  async (entryPoint) => {
    const [nats, database] = await Promise.all([startNatsServer(), PostgresServer.start()]);
    const all: Program[] = [];
    onTestFinished(async () => {
      await Promise.all(all.map((one) => one.kill()));
      await Promise.all([nats.stop(), database.stop()]);
    });
    await database.sql(`SET ROLE app; ${tablesSql}`);
    const start = async (role = "member") => {
      const near = entryPoint === "createCache" ? { near: { maxMemory: "1mb" } } : { redis: true };
      const options = JSON.stringify({ coordination: nats.url, partitions: 8, role, ...near });
      const application = new Program([entryPoint, options, database.url], script);
      all.push(application);
      await application.until(() => application.stdout.includes("ready") || undefined, "ready", waitMsMax);
      return application;
    };
    const hang = async (hung: Program, ms: number) => {
      hung.signal("SIGSTOP");
      await pause(ms);
      hung.signal("SIGCONT");
    };
    const finish = async (application: Program, command: string) => {
      application.send(command);
      const report = await application.until(
        () => /^\{.*\n/m.exec(application.stdout)?.[0],
        "the end",
        waitMsMax,
      );
      expect(JSON.parse(report)).toEqual({ violations: [], neverSucceeded: [] });
    };

    const [first, second] = [await start(), await start()];
    const client = await start("client");
    for (const application of all) application.send("go");
    await pause(2_000);
    await hang(second, 1_500);
    await pause(2_000);
    // Without NATS, the paused member isn't replaced, so calls reach their deadlines.
    await nats.pause();
    await hang(second, 14_000);
    nats.resume();
    await finish(client, "stop");
    const third = await start();
    third.send("go");
    await finish(second, "stop");
    await pause(2_000);
    await third.kill();
    await pause(2_000);
    await finish(first, "last");
  },
);

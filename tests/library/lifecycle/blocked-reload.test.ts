/** The only process with the entries is unresponsive for longer than its lease while its replacement starts. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { expectEntries, writeEntries } from "../../support/clients/numbered-entries.ts";
import { Cluster, Program, settled } from "../../support/processes/node-process.ts";
import { backends, folder } from "../../support/servers/test-store.ts";

const entries = 20_000;
const onEveryStore = [
  { entryPoint: "createCache", join: "wait", stop: "when ready" },
  { entryPoint: "createCache", join: "background", stop: "signal" },
  { entryPoint: "sharedCache", stop: "signal" },
];
const onFolder = [
  { entryPoint: "createCache", stop: "close" },
  { entryPoint: "sharedCache", stop: "exit" },
  { entryPoint: "sharedCache", stop: "signal", hasData: true },
];

describe.concurrent.each(backends)("on $name", (backend) => {
  test.for<{ stop: string; hasData?: boolean }>([...onEveryStore, ...(backend === folder ? onFolder : [])])(
    "a node:cluster reload waits for a blocked worker and keeps its entries: %j",
    async ({ hasData, ...scenario }, { onTestFinished }) => {
      const store = await backend.start();
      const home = mkdtempSync(join(tmpdir(), "ringcache-reload-"));
      const data = hasData && { dir: join(home, "data") };
      const options = { ...scenario, entries, data, coordination: store.url, wakeFile: join(home, "wake") };
      const primary = new Program(
        [JSON.stringify(options)],
        fileURLToPath(new URL("blocked-reload.mjs", import.meta.url)),
      );
      onTestFinished(async () => {
        await primary.kill();
        await store.stop();
        rmSync(home, { recursive: true });
      });
      expect((await primary.exited).code, primary.stderr).toBe(0);
      expect(JSON.parse(primary.stdout)).toEqual({ wasReadyEarly: false, kept: entries });
    },
  );

  test("a server isn't ready beside a paused one, which hands over when it wakes up to a SIGTERM", async ({
    onTestFinished,
  }) => {
    const store = await backend.start();
    const cluster = new Cluster(store.url);
    onTestFinished(() => cluster.end().then(() => store.stop()));
    const old = await cluster.spawn("old").serving();
    await settled([old]);
    await writeEntries(old, 1);
    old.signal("SIGSTOP");
    const next = await cluster.spawn("next").serving();
    expect((await fetch(`http://127.0.0.1:${next.httpPort}/ready`)).status).toBe(503);
    old.signal("SIGTERM");
    old.signal("SIGCONT");
    expect((await old.exited).code).toBe(0);
    await expectEntries(next, 1);
  });
});

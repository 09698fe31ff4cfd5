/** The cache works for as long as any of its processes runs, even if all of them have had a signal. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { startApplication } from "../../support/processes/application.ts";
import { backends, folder } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

type Data = "no" | "shared" | "separate";

/** Returns the options of a worker by its number. */
async function cluster(data: Data, backend = folder) {
  const store = await backend.start();
  const dir = mkdtempSync(join(tmpdir(), "ringcache-stopping-"));
  onTestFinished(() => store.stop().then(() => rmSync(dir, { recursive: true })));
  return (worker: number) => ({
    coordination: store.url,
    ...(data !== "no" && { data: { dir: data === "shared" ? dir : join(dir, `${worker}`) } }),
  });
}

const usual = { count: 3, data: "no" as Data, size: "small", signal: "SIGTERM", gapMs: 0, backend: folder };
const large = { ...usual, data: "shared" as Data, size: "half-full" };

test.each<typeof usual>([
  ...backends.flatMap((backend) => [usual, large].map((one) => ({ ...one, backend }))),
  { ...usual, data: "shared" },
  { ...usual, count: 5, signal: "SIGINT", gapMs: 200 },
  { ...large, count: 5, signal: "SIGINT", gapMs: 200 },
  { ...large, data: "separate" },
  { ...large, data: "no" },
  { ...large, count: 1 },
])(
  "$count workers save their last sessions after $signal, $gapMs ms apart: $size cache, $data data folders, $backend.name",
  async ({ count, data, size, signal, gapMs, backend }) => {
    const optionsOf = await cluster(data, backend);
    const [memory, pages] = size === "small" ? [{}, 10] : [{ maxMemory: "32mb" }, 800 * count];
    const startOne = (_: unknown, i: number) =>
      startApplication(fileURLToPath(new URL("stopping-app.mjs", import.meta.url)), [
        JSON.stringify({ ...optionsOf(i), ...memory }),
      ]);
    const workers = await Promise.all(Array.from({ length: count }, startOne));
    expect(await workers[0]!.ask(`fill/${pages}`)).toBe(pages);
    const users = Array.from({ length: 30 }, (_, i) => `user-${i}`);
    // The workers finish one after another.
    const workerOf = (i: number) => workers[Math.floor((i * count) / users.length)]!;
    const requests = users.map((user, i) => fetch(`${workerOf(i).origin}/save/${user}/${1_500 + 69 * i}`));
    for (const [i, user] of users.entries())
      await expect.poll(() => workerOf(i).program.stdout).toContain(`began ${user}.`);

    for (const { program } of workers) {
      program.signal(signal as NodeJS.Signals);
      if (gapMs > 0) await setTimeout(gapMs);
    }
    const responses = await Promise.all(requests);
    expect(await Promise.all(responses.map((one) => one.json()))).toEqual(users.map(() => "saved"));
    for (const { program } of workers)
      expect([await program.exited, program.stderr]).toEqual([{ code: 0, signal: null }, ""]);
    if (data === "no") return;

    const [next] = await Promise.all(Array.from({ length: count }, startOne));
    const userOf = async ({ headers }: Response) => {
      const cookie = headers.getSetCookie()[0]!.split(";")[0]!;
      return await (await fetch(`${next!.origin}/user`, { headers: { cookie } })).json();
    };
    expect(await Promise.all(responses.map(userOf))).toEqual(users);
    expect(await next!.ask(`count/${pages}`)).toBe(pages);
  },
);

describe("a process that has ignored SIGTERM", () => {
  const entries = 500;

  function start(options: Record<string, unknown>): Promise<SharedProcess> {
    const worker = new SharedProcess(options);
    onTestFinished(async () => void (await worker.kill()));
    return worker.ready();
  }

  async function ignoreSignal(worker: SharedProcess): Promise<void> {
    await worker.run(`process.on("SIGTERM", () => say("ignored"))`);
    worker.signal("SIGTERM");
    await worker.said("ignored");
  }

  test.each([
    ["SIGTERM", "no"],
    ["SIGKILL", "no"],
    ["SIGTERM", "shared"],
    ["SIGKILL", "shared"],
  ] as const)("keeps all entries when %s ends its last peer, with %s data folders", async (signal, data) => {
    const optionsOf = await cluster(data);
    const [app, peer] = [await start(optionsOf(0)), await start(optionsOf(1))];
    await ignoreSignal(app);
    await peer.fill(entries);
    peer.signal(signal);
    await peer.exited;
    expect(await app.count(entries)).toBe(entries);
    await app.fill(2 * entries);

    const next = await start(optionsOf(2));
    await app.kill();
    expect(await next.count(2 * entries)).toBe(2 * entries);
  });

  test("adopts the folders of a large cache whose other workers have stopped", async () => {
    // Calls may wait for a folder to load on a busy machine.
    const options = { ...(await cluster("shared"))(0), maxMemory: "32mb", requestDeadlineMs: 30_000 };
    const [app, ...peers] = await Promise.all([start(options), start(options), start(options)]);
    await app.run(
      `await cache.setMany(Array.from({ length: 2400 }, (_, i) => ["key:" + i, "".padEnd(1e4)]))`,
    );
    await ignoreSignal(app);
    for (const peer of peers) await peer.run(`process.on("SIGTERM", () => process.exit())`);
    for (const peer of peers) peer.signal("SIGTERM");
    for (const peer of peers) expect([(await peer.exited).code, peer.stderr]).toEqual([0, ""]);
    expect(await app.count(2_400)).toBe(2_400);
    await app.fill(entries);
  });
});

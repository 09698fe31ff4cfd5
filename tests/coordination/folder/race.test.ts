/** The folder's compare-and-set between real processes that are killed and paused at any instruction. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { Random } from "../../simulation/random.ts";
import { Program } from "../../support/processes/node-process.ts";

const script = fileURLToPath(new URL("racer.mjs", import.meta.url));

interface Win {
  readonly generation: string;
  readonly expected: number;
  readonly before: string;
  readonly revision: number;
  readonly value: string;
}

const winsOf = ({ stdout }: Program): Win[] =>
  stdout
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));

test.each([
  ["heartbeats", 3_000],
  ["durable", 400],
])(
  "eight processes race on one key of a %s bucket while killed and paused: each revision has one winner",
  async (kind, winsMin) => {
    const folder = mkdtempSync(join(tmpdir(), "ringcache-race-"));
    const all: Program[] = [];
    const start = (): Program => all[all.push(new Program([folder, kind], script)) - 1]!;
    const killAll = () => Promise.all(all.map((racer) => racer.kill()));
    onTestFinished(async () => {
      await killAll();
      rmSync(folder, { recursive: true });
    });
    const racers = Array.from({ length: 8 }, start);
    const random = new Random(1);
    const paused = new Set<Program>();
    const count = (): number => all.reduce((sum, { stdout }) => sum + stdout.split("\n").length - 1, 0);
    await Promise.all(
      racers.map((racer) => racer.until(() => racer.stdout || undefined, "the process wins a race", 120_000)),
    );

    const until = count() + winsMin;
    for (let step = 0; step < 120 || count() < until; step++) {
      const i = random.integer(0, racers.length - 1);
      const racer = racers[i]!;
      if (step % 12 === 11) {
        paused.delete(racer);
        await racer.kill();
        racers[i] = start();
      } else if (paused.delete(racer)) {
        racer.signal("SIGCONT");
      } else if (paused.size < racers.length - 2) {
        paused.add(racer);
        racer.signal("SIGSTOP");
      }
      await sleep(random.integer(0, 40));
    }
    // Paused processes must not block a new one.
    const last = start();
    await last.until(() => last.stdout || undefined, "a new process wins a race", 120_000);
    const exits = await killAll();

    expect(all.map(({ stderr }) => stderr).join("")).toBe("");
    expect(new Set(exits.map(({ signal }) => signal))).toEqual(new Set(["SIGKILL"]));
    const wins = all.flatMap(winsOf);
    const byRevision = new Map(wins.map((win) => [win.revision, win]));
    expect(byRevision.size).toBe(wins.length);
    expect(new Set(wins.map(({ generation }) => generation)).size).toBe(1);
    // A revision may be missing, because a process can be killed after its write but before printing it.
    const isChained = ({ expected, before, revision, value }: Win): boolean =>
      revision === expected + 1 &&
      value.startsWith(`${revision} `) &&
      (byRevision.get(expected)?.value ?? before) === before;
    expect(wins.filter((win) => !isChained(win))).toEqual([]);
    expect(readdirSync(join(folder, "race"), { recursive: true }).length).toBeLessThan(200);
  },
);

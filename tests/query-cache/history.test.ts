/**
 * The promise of `queryCache`: no read that starts more than `maxLag` after a commit returns the old result, nor one that
 * starts after a later `sync()` has resolved. `TEST_SEED` chooses the writes, but not how the processes interleave.
 */
import { isDeepStrictEqual } from "node:util";
import { beforeEach, expect, test } from "vitest";
import { needsPrograms } from "../support/requirements.ts";
import { testSeed } from "../support/seed.ts";
import { applications } from "./history/fleet.ts";
import { type History, type Interval, violationsOf } from "./history/judge.ts";
import {
  addSerialColumn,
  buildMutant,
  serialCursor,
  signalsAfterLog,
  unawaitedSignal,
} from "./history/mutants.ts";
import { cachedQueries, nowMs } from "./history/queries.mjs";
import { Scenario } from "./history/scenario.ts";
import { writeKinds } from "./history/writes.ts";

const faults: Record<string, (scenario: Scenario) => Promise<void>> = {
  "pruning of unread changes": (scenario) =>
    scenario.outdateUnseen(async () => {
      await scenario.database.prune();
      await scenario.database.prune();
      expect(
        await scenario.database.query("SELECT FROM ringcache.ringcache_changes WHERE head IS NULL"),
      ).toEqual([]);
    }),
  async "kill -9"(scenario) {
    await scenario.outdate("upsert");
    const replace = await scenario.fleet.killOne();
    await scenario.readAfterLag();
    await scenario.outdate("late commit");
    await replace();
    await scenario.readAfterSync();
  },
  async "clean restart"(scenario) {
    await scenario.outdateUnseen(() => scenario.database.server.terminate());
    await scenario.database.restart();
  },
  // Crash recovery empties the change log.
  crash: (scenario) =>
    scenario.outdateUnseen(async () => {
      await scenario.database.server.kill();
      await scenario.database.restart();
    }),
  async "promotion that loses commits"(scenario) {
    const standby = await scenario.database.startLaggingStandby();
    await scenario.outdate("bulk update");
    await scenario.cacheCurrentResults();
    await scenario.database.failOverTo(standby);
    await scenario.readAfterLag();
    await scenario.readAfterSync();
  },
};

/** Without hits, or with writes that change nothing, any cache would pass. */
function expectCoverage({ states, reads }: History, phase: Interval, name: string): void {
  const isInPhase = ({ startMs, endMs }: Interval): boolean => phase.startMs < startMs && endMs < phase.endMs;
  const hits = reads.filter((read) => read.isHit && isInPhase(read));
  for (const application of applications) {
    const { length } = hits.filter((hit) => hit.application === application);
    expect(length, `${name}: hits of ${application}`).toBeGreaterThan(
      writeKinds.length * cachedQueries.length,
    );
  }
  const effects = states.flatMap((state, i) =>
    isInPhase(state)
      ? [{ kind: state.cause, hasChanged: !isDeepStrictEqual(state.results, states[i - 1]!.results) }]
      : [],
  );
  for (const kind of writeKinds)
    expect(effects, name).toContainEqual({ kind, hasChanged: kind !== "rollback" });
}

beforeEach((context) => needsPrograms(context, "postgres", "pgbouncer"));

test(`no cached query is stale through pruning, a kill, restarts and a promotion (seed ${testSeed})`, async () => {
  const scenario = await Scenario.start(testSeed);
  await scenario.fleet.each("resume");
  const phases = new Map<string, Interval>();
  for (const [name, inject] of Object.entries(faults)) {
    await inject(scenario);
    const startMs = nowMs();
    await scenario.runWorkload();
    phases.set(name, { startMs, endMs: nowMs() });
  }
  const history = await scenario.finish();
  expect(violationsOf(history).slice(0, 5)).toEqual([]);
  for (const [name, phase] of phases) expectCoverage(history, phase, name);
}, 600_000);

test(`every process sees a write through attach at once, through kills and restarts (seed ${testSeed})`, async () => {
  const scenario = await Scenario.start(testSeed);
  const { database, fleet } = scenario;
  await scenario.attach();
  await fleet.each("resume");
  const writeAfterKill = async () => {
    await scenario.cacheCurrentResults();
    const replace = await fleet.killOne();
    await database.commit("after a kill", "DELETE FROM products; INSERT INTO products VALUES (1)");
    await fleet.each("readAll");
    await replace();
  };
  const crash = () => database.server.kill().then(() => database.restart());
  const phases: Interval[] = [];
  for (const inject of [writeAfterKill, crash, writeAfterKill]) {
    await inject();
    await fleet.each("sync");
    const startMs = nowMs();
    for (const kind of writeKinds) {
      await scenario.outdate(kind);
      await (database.states.at(-1)!.isAttached ? fleet.each("readAll") : scenario.readAfterLag());
    }
    for (let i = 0; i < 5; i++) await scenario.writeDuringReads();
    phases.push({ startMs, endMs: nowMs() });
  }
  const history = await scenario.finish();
  expect(violationsOf(history).slice(0, 5)).toEqual([]);
  for (const [i, phase] of phases.entries()) expectCoverage(history, phase, `phase ${i}`);
}, 600_000);

test("the history check catches a cursor on a serial id, which misses late commits", async () => {
  const scenario = await Scenario.start(testSeed, buildMutant(serialCursor));
  await scenario.database.query(addSerialColumn);
  await scenario.fleet.each("resume");
  await scenario.runWorkload();
  await scenario.outdate("late commit");
  await scenario.readAfterLag();
  const found = violationsOf(await scenario.finish()).map(({ rule, missed }) => `${rule}: ${missed?.cause}`);
  expect(new Set(found)).toEqual(new Set(["sync: late commit", "maxLag: late commit"]));
});

test.for([
  ["reads the signals after the log", signalsAfterLog],
  ["doesn't wait for its signal", unawaitedSignal],
] as const)("the history check catches a process that %s", { timeout: 600_000 }, async ([, patches]) => {
  const scenario = await Scenario.start(testSeed, buildMutant(patches));
  await scenario.attach();
  const rules = new Set<string>();
  while (rules.size === 0) {
    await scenario.writeDuringReads();
    for (const { rule } of violationsOf(await scenario.finish())) rules.add(rule);
  }
  expect([...rules]).toEqual(["own write"]);
});

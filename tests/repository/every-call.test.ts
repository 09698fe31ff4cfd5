/** Checks that the workload in `tests/simulation/calls/` has every public method, so that none can hang unnoticed. */
import pg from "pg";
import { expect, test } from "vitest";
import * as postgres from "../../src/adapters/postgres.ts";
import { createTestCache } from "../../src/testing.ts";
import { adapterCallsOf, databaseCallsOf } from "../simulation/calls/adapter-calls.ts";
import { adapters } from "../simulation/calls/adapters.ts";
import { libraryCallsOf, nodeCallsOf, processCallsOf } from "../simulation/calls/library-calls.ts";
import { keysOf } from "../simulation/calls/workload.ts";
import { libraryMethods } from "../support/library-surface.ts";

/** What isn't a call of an application on a running cache. */
const excused = {
  "Starts the workload's cache": "createCache sharedCache",
  "Has no cluster": "createTestCache TestCache.advance partitionOf slotOf",
  "Belongs to hooks and handlers, which the simulator runs with --state": `joinRing RingWithHandlers.callOwner Ring.onOwn
    Ring.onRelease HookCache.entries HookCache.getMany HookCache.setMany`,
  "Changes the membership, which the simulator does as a fault": `CacheNode.whenReady CacheNode.drain CacheNode.evacuate
    Ring.bindToProcess Ring.drain Ring.close Ring.stop Ring.rebalance`,
};

test("every public method is in the workload that checks deadlines", async () => {
  await using cache = await createTestCache();
  const keys = keysOf(() => 0);
  const url = "postgres://app@127.0.0.1:1/unused";
  const database = databaseCallsOf(adapters, cache, keys, {
    postgres,
    pg,
    url,
    pool: new pg.Pool({ connectionString: url }),
  });
  const calls = [
    libraryCallsOf(cache, keys),
    nodeCallsOf(cache, keys),
    adapterCallsOf(adapters, cache, keys, Date.now),
    ...Object.values(processCallsOf(cache)),
    ...Object.values(database),
  ];
  const called = calls.flatMap((one) => Object.keys(one)).flatMap((names) => names.split(" "));
  const missing = new Set(libraryMethods()).difference(new Set(called));
  expect([...missing].sort()).toEqual(Object.values(excused).join(" ").split(/\s+/).sort());
});

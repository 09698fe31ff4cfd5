/** One failover under load on each store, for CI's core. `processes.chaos.ts` has the other process faults. */
import { test } from "vitest";
import { onStage } from "../../support/chaos/stage.ts";
import { backends } from "../../support/servers/test-store.ts";

/** Only distinguishes a hung partition from a busy machine. */
const gapMsMax = 10_000;

test.each(backends)("kill -9 of the coordinator, with $name", async ({ name, start }) => {
  await onStage({ title: `kill -9 of the coordinator (${name})`, gapMsMax, store: start }, async (stage) => {
    const victim = await stage.coordinator();
    await stage.kill(victim);
    return stage.others(victim).map((endpoint) => endpoint.node);
  });
});

/**
 * Times planning, encoding, decoding and applying the partition maps of clusters that are too large to start.
 */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { MemoryCoordination, MemoryStore } from "../../build/coordination/memory.js";
import { HeldPartitions } from "../../build/ring/ownership/held-partitions.js";
import { Hooks } from "../../build/ring/ownership/hooks.js";
import { Ownership } from "../../build/ring/ownership/ownership.js";
import { MapStore } from "../../build/ring/partition-map/map-store.js";
import { decodeMap, encodeMap } from "../../build/ring/partition-map/map-wire.js";
import { emptyMap } from "../../build/ring/partition-map/partition-map.js";
import { plan } from "../../build/ring/placement/plan.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { median } from "../support/compare.mjs";
import { serve } from "../support/serve.mjs";

const member = (i) => ({
  ...{ id: `node-${i}`, incarnation: `incarnation-${i}`, host: "10.0.0.1", port: 7000 + i },
  ...{ http: `10.0.0.1:${8000 + i}`, zone: "", leaving: false, dead: "" },
});
const options = { replicaCount: 1 };

/** The map as it will be once all planned moves and replica syncs have finished. */
function stabilized(map) {
  const assignments = map.assignments.map((assignment) => ({
    ...assignment,
    ...{ owner: assignment.incoming || assignment.owner, incoming: "", replicas: assignment.wanted },
  }));
  return { ...map, epoch: map.epoch + 1, assignments };
}

/**
 * Builds just the map store and ownership tracking of one member. Calls `use` with a function that applies an
 * encoded map update.
 */
async function withNode(map, use) {
  const coordination = new MemoryCoordination(new MemoryStore(runtime));
  const bucket = await coordination.openBucket("maps");
  const { revision } = await bucket.create("table", encodeMap(map));
  const partitions = map.assignments.length;
  const mapStore = new MapStore({ bucket, runtime, log, partitions, writer: "w", history: "h" });
  const no = () => false;
  const ownership = new Ownership({
    self: map.members[1],
    ...{
      runtime,
      log,
      mapStore,
      held: new HeldPartitions(partitions),
      hooks: new Hooks({ runtime, log }),
      drain: { close() {} },
      changed() {},
    },
    ...{ crashDetector: { isDead: no }, isolation: { shouldDrop: no }, membership: { leaseHolds: true } },
    ...{ departure: { state: "open" }, takeoverDelay: { leftMs: () => 0 } },
  });
  mapStore.subscribe((next) => ownership.reconcile(next));
  await mapStore.start();
  use((value) => mapStore.adoptFromPeer(value, revision + 1));
  ownership.stop();
  mapStore.close();
  await coordination.close();
}

serve({
  async measure(nodes, partitions, rounds) {
    const members = Array.from({ length: nodes }, (_, i) => member(i));
    const before = stabilized(plan(emptyMap(partitions), members, options));
    const times = { planMs: [], encodeMs: [], decodeMs: [], applyMs: [] };
    const timed = (name, work) => {
      const fromMs = performance.now();
      const result = work();
      times[name].push(performance.now() - fromMs);
      return result;
    };
    let bytes;
    let changeBytes;
    for (let round = 0; round < rounds + 1; round++) {
      const joined = timed("planMs", () => plan(before, [...members, member(nodes)], options));
      bytes = timed("encodeMs", () => encodeMap(joined));
      timed("decodeMs", () => decodeMap(bytes));
      changeBytes = encodeMap(joined, before);
      await withNode(before, (takeOver) => timed("applyMs", () => takeOver(changeBytes)));
    }
    // The first round runs code that hasn't been compiled.
    const medians = Object.entries(times).map(([name, [, ...all]]) => [name, median(all)]);
    return { ...Object.fromEntries(medians), mapBytes: bytes.length, changeBytes: changeBytes.length };
  },
});

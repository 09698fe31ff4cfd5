/**
 * Times planning, encoding, decoding and applying the partition maps of clusters that are too large to start.
 */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { MemoryCoordination, MemoryStore } from "../../build/coordination/memory.js";
import { Ownership } from "../../build/ring/ownership/ownership.js";
import { MapStore } from "../../build/ring/partition-map/map-store.js";
import { decodeTable, encodeTable } from "../../build/ring/partition-map/map-wire.js";
import { emptyTable } from "../../build/ring/partition-map/partition-map.js";
import { plan } from "../../build/ring/placement/plan.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { median } from "../support/compare.mjs";
import { serve } from "../support/serve.mjs";

const member = (i) => ({
  ...{ id: `node-${i}`, incarnation: `incarnation-${i}`, host: "10.0.0.1", port: 7000 + i },
  ...{ http: `10.0.0.1:${8000 + i}`, zone: "", leaving: false, dead: "" },
});
const options = { backups: 1 };

/** The map as it will be once all planned moves and replica syncs have finished. */
function settled(table) {
  const rows = table.rows.map((row) => ({
    ...row,
    ...{ owner: row.incoming || row.owner, incoming: "", backups: row.wanted },
  }));
  return { ...table, epoch: table.epoch + 1, rows };
}

/**
 * Builds just the map store and ownership tracking of one member. Calls `use` with a function that applies an
 * encoded map update.
 */
async function withNode(table, use) {
  const coordination = new MemoryCoordination(new MemoryStore(runtime));
  const bucket = await coordination.openBucket("tables");
  const { revision } = await bucket.create("table", encodeTable(table));
  const partitions = table.rows.length;
  const tables = new MapStore({ bucket, runtime, log, partitions, writer: "w", history: "h" });
  const none = () => [];
  const no = () => false;
  const ownership = new Ownership(
    {
      ...{ runtime, log, tables, keeper: undefined, onOwn: none, onRelease: none, changed() {} },
      ...{ isDead: no, isUnreachable: no, isBroken: no, hasLeft: no, isLeased: () => true, waitMs: () => 0 },
    },
    table.members[1],
    partitions,
  );
  tables.subscribe((next) => ownership.reconcile(next));
  await tables.start();
  use((value) => tables.overhear(value, revision + 1));
  ownership.stop();
  tables.close();
  await coordination.close();
}

serve({
  async measure(nodes, partitions, rounds) {
    const members = Array.from({ length: nodes }, (_, i) => member(i));
    const before = settled(plan(emptyTable(partitions), members, options));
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
      bytes = timed("encodeMs", () => encodeTable(joined));
      timed("decodeMs", () => decodeTable(bytes));
      changeBytes = encodeTable(joined, before);
      await withNode(before, (takeOver) => timed("applyMs", () => takeOver(changeBytes)));
    }
    // The first round runs code that hasn't been compiled.
    const medians = Object.entries(times).map(([name, [, ...all]]) => [name, median(all)]);
    return { ...Object.fromEntries(medians), tableBytes: bytes.length, changeBytes: changeBytes.length };
  },
});

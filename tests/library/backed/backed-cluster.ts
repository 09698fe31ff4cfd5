/** Three simulated processes with the backed cache `app:rows`, and its database. */
import { type BackedCacheOptions, backedCache, type UnsavedChange } from "../../../src/adapters/store.ts";
import { sleep } from "../../../src/base/runtime.ts";
import type { Cache } from "../../../src/library/cache.ts";
import type { ClusterOptions } from "../../simulation/cluster.ts";
import { quietCluster } from "../../simulation/quiet-cluster.ts";

export const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `${i}`);
export const codeOf = (call: Promise<unknown>) => call.then(() => "ok").catch(({ code }) => code);

export async function backedCluster(
  threads: boolean,
  settings: Partial<BackedCacheOptions<unknown>> = {},
  options: Partial<ClusterOptions> = {},
) {
  const quiet = await quietCluster(3, { threads, ...options });
  const database = {
    rows: new Map<string, UnsavedChange<unknown>>(),
    loads: [] as string[][],
    saves: [] as UnsavedChange<unknown>[][],
    rejects: (_key: string): boolean => false,
    loadMs: 2,
    /** Saves row by row, and fails at a row whose `parent` is missing. */
    hasForeignKey: false,
  };
  const open = (cache: Cache<unknown>, i: number, name = "rows") =>
    backedCache(cache, name, {
      async load(keys) {
        database.loads.push(keys);
        const values = new Map(keys.map((key) => [key, database.rows.get(key)?.value]));
        await sleep(quiet.nodes[i]!.process.runtime, database.loadMs);
        return values;
      },
      async save(changes) {
        database.saves.push(changes);
        await sleep(quiet.nodes[i]!.process.runtime, 2);
        if (changes.some(({ key }) => database.rejects(key))) throw new Error("rejected");
        for (const change of changes) {
          const { parent } = Object(change.value);
          if (database.hasForeignKey && parent && !database.rows.has(parent)) throw new Error("no parent");
          if (change.version > (database.rows.get(change.key)?.version ?? ""))
            database.rows.set(change.key, change);
        }
      },
      ...settings,
    });
  const apps = quiet.caches.map((cache) => cache.namespace<unknown>("app", { serializer: "json" }));
  const all = apps.map((app, i) => open(app, i));
  const insert = (key: string, value: unknown) => database.rows.set(key, { key, value, version: "0" });
  const status = async () => (await quiet.settle(quiet.caches[2]!.status())).backed_caches![0]!;
  const ownerOf = (key: string) =>
    quiet.cluster.up[0]!.cache!.ring.nodeFor(
      Buffer.from(`\xffrcdb\0\xe5\x57\xfeapp:rows\xfe${key}`, "latin1"),
    );
  return { ...quiet, database, apps, open, all, rows: all[0]!, other: all[1]!, insert, status, ownerOf };
}

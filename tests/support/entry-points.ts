/** Clusters in the test's process, opened through each entry point of the library, for the tests that both must pass. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll } from "vitest";
import { type Cache, type CreateCacheOptions, createCache, Embedded, sharedCache } from "../../src/index.ts";
import { until } from "./recorder.ts";

type Options = Omit<CreateCacheOptions<never>, "onOwn" | "onRelease" | "serializer">;

export interface TestCluster {
  /** Adds a node through the entry point. Resolves when it has its share of the partitions. */
  open<V = unknown>(options?: Options): Promise<Cache<V>>;
  /** Adds a client through `createCache`, for its `node`. */
  openDirectClient(): Promise<Cache>;
}

interface EntryPoint {
  readonly name: string;
  /** Call it in a `describe` block, after which the cluster is closed. */
  cluster(): TestCluster;
}

function clusterOf(
  nextStore: () => string | Embedded,
  open: (options: object) => Cache | Promise<Cache>,
  remove = () => {},
): TestCluster {
  const caches: Cache[] = [];
  afterAll(async () => {
    await Promise.all(caches.map((cache) => cache.close()));
    remove();
  });
  const add = async (opening: Cache | Promise<Cache>): Promise<Cache> => {
    const cache = await opening;
    caches.push(cache);
    await cache.whenJoined();
    const unfinished = async (): Promise<number> => {
      const status = await cache.status();
      return status.moving_partitions + status.under_replicated_partitions + status.unowned_partitions;
    };
    await until(async () => (await unfinished()) === 0, "no partition is moving");
    return cache;
  };
  return {
    open: <V>(options = {}) => add(open({ coordination: nextStore(), ...options })) as Promise<Cache<V>>,
    openDirectClient: () => add(createCache({ coordination: nextStore(), role: "client" })),
  };
}

/** A coordination folder under many names, each of which gets its own node from `sharedCache`. */
export function aliasedFolder(): { next(): string; remove(): void } {
  const parent = mkdtempSync(join(tmpdir(), "ringcache-shared-"));
  mkdirSync(join(parent, "store"), { mode: 0o700 });
  let count = 0;
  return {
    next() {
      const alias = join(parent, String(++count));
      symlinkSync(join(parent, "store"), alias);
      return alias;
    },
    remove: () => rmSync(parent, { recursive: true, force: true }),
  };
}

export const entryPoints: readonly EntryPoint[] = [
  {
    name: "createCache",
    cluster() {
      const embedded = new Embedded();
      return clusterOf(() => embedded, createCache);
    },
  },
  {
    name: "sharedCache",
    cluster() {
      const { next, remove } = aliasedFolder();
      return clusterOf(next, (options) => sharedCache(options as { coordination: string }), remove);
    },
  },
];

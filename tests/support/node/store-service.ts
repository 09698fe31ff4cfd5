/** A fake `CacheService` backed by one store and no ring, for testing the HTTP and Redis servers. */

import { createHash } from "node:crypto";
import { RingcacheError } from "../../../src/base/errors.ts";
import type { Runtime } from "../../../src/base/runtime.ts";
import { thisRelease } from "../../../src/config/release.ts";
import { Keyspace } from "../../../src/engine/keyspace/keyspace.ts";
import type { Request } from "../../../src/engine/keyspace/operation.ts";
import { execute } from "../../../src/engine/operations/execute.ts";
import type { Result } from "../../../src/engine/results/result.ts";
import { encodeChunk } from "../../../src/node/backup/chunk.ts";
import type { CacheService, LookedUp } from "../../../src/node/cache-service.ts";
import type { WireAncestor } from "../../../src/node/partition/ancestry-wire.ts";
import type { Done } from "../../../src/node/protocol/answers.ts";
import type { NamespaceReport } from "../../../src/reports/namespace-report.ts";
import type {
  ClusterReport,
  ClusterState,
  ClusterWatcher,
  OwnerReport,
  StatsReport,
  StatusReport,
} from "../../../src/reports/report.ts";
import type { SlowLogReport } from "../../../src/reports/slow-log-report.ts";
import { testStores } from "./stores.ts";

const release = { release: thisRelease.release, feature_level: thisRelease.level };

export class StoreService implements CacheService {
  readonly requestDeadlineMs = 5_000;
  readonly sharesWindow = false;
  readonly nodeId: string;
  /** The HTTP address that it reports. */
  http = "";
  ready = true;
  /** The next operations fail with this. */
  failure: RingcacheError | undefined;
  /** How many operations were carried out. */
  executed = 0;
  /** The ancestors that an export reports. */
  ancestors: readonly WireAncestor[] = [];
  readonly #runtime: Runtime;
  readonly #keyspace = new Keyspace(testStores().create());
  #held: (() => void)[] | undefined;
  #heldWaiters: (() => void)[] = [];

  readonly partitionCount = 1;

  constructor(runtime: Runtime, nodeId = "node-1") {
    this.#runtime = runtime;
    this.nodeId = nodeId;
  }

  /** From now on operations wait for {@link release}, as they do during a handoff. */
  hold(): void {
    this.#held ??= [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const run of held) run();
  }

  get heldCount(): number {
    return this.#held?.length ?? 0;
  }

  /** Resolves once `count` operations wait. */
  async untilHeld(count: number): Promise<void> {
    while ((this.#held?.length ?? 0) < count) {
      await new Promise<void>((resolve) => this.#heldWaiters.push(resolve));
    }
  }

  execute<R extends Result>(request: Request<R>, done: Done<R>): void;
  execute(request: Request, done: Done): void {
    if (this.#held === undefined) {
      this.#run(request, done);
      return;
    }
    this.#held.push(() => this.#run(request, done));
    const waiters = this.#heldWaiters;
    this.#heldWaiters = [];
    for (const resolve of waiters) resolve();
  }

  #run(request: Request, done: Done): void {
    if (this.failure !== undefined) {
      done(this.failure, null, this.nodeId);
      return;
    }
    this.executed++;
    this.#keyspace.begin(this.#runtime.wallMs(), this.executed, false);
    done(undefined, execute(this.#keyspace, request), this.nodeId);
  }

  /** The milliseconds at which the key expires; 0 for never; undefined if it isn't there. */
  expiresAtMs(key: string): number | undefined {
    return this.#keyspace.store.peek(Buffer.from(key), Number.NEGATIVE_INFINITY)?.expiresAtMs;
  }

  batch(): undefined {
    return undefined;
  }

  watchKeys(): never {
    throw new Error("this stub doesn't support watchKeys");
  }

  owner(_key: Buffer): OwnerReport {
    return { partition: 0, owner: this.nodeId, is_local: true, this_node: this.nodeId };
  }

  requireReady(): void {
    if (!this.ready) throw new RingcacheError("NOT_READY", "This store was told not to be ready.");
  }

  stats(): StatsReport {
    return {
      node_id: this.nodeId,
      entries: this.#keyspace.store.size,
      entries_with_ttl: this.#keyspace.store.sizeWithTtl,
      partitions: [0],
      partition_count: 1,
      partition_copies: [1],
      backup_partitions: [],
      backup_partition_count: 0,
      backup_entries: 0,
      under_replicated: [],
      memory_bytes: 0,
      memory_max_bytes: 0,
      total_hits: this.#keyspace.hits,
      total_misses: this.#keyspace.misses,
      total_evicted: 0,
      total_expired_by_ttl: 0,
      total_cleaned_by_release: 0,
      total_partitions_lost: 0,
      ring: {
        num_partitions: 1,
        num_nodes: 1,
        owned_partitions: 1,
        is_coordinator: true,
        is_rebalancing: false,
        partitions_by_node: { [this.nodeId]: 1 },
      },
    };
  }

  storageState(): undefined {
    return undefined;
  }

  status(): StatusReport {
    return {
      platform: "store",
      epoch: 1,
      coordinator: this.nodeId,
      warnings: [],
      coordination: "memory",
      backups: 0,
      members: [
        {
          ...{ id: this.nodeId, peer: "127.0.0.1:1", http: this.http, zone: "" },
          ...{ leaving: false, dead: "", partitions: 1, backups: 0, ...release },
        },
      ],
      feature_level: thisRelease.level,
      clients: [],
      copies: { 1: 1 },
      under_replicated_partitions: 0,
      copying_partitions: 0,
      moving_partitions: 0,
      unowned_partitions: 0,
      unsettled_partitions: 0,
    };
  }

  readonly watchers: Set<ClusterWatcher> = new Set();

  async metrics(): Promise<string> {
    if (this.failure !== undefined) throw this.failure;
    return "# of a store\n";
  }

  async cluster(): Promise<ClusterReport> {
    return this.#state();
  }

  async clusterWarnings(): Promise<readonly string[]> {
    return [];
  }

  async namespaceUsage(): Promise<NamespaceReport> {
    return { namespaces: [], missing_nodes: [], partial_nodes: [] };
  }

  async slowOperations(): Promise<SlowLogReport> {
    return { threshold_seconds: 0.01, entries: [], missing_nodes: [] };
  }

  async watch(watcher: ClusterWatcher): Promise<void> {
    if (this.failure !== undefined) throw this.failure;
    this.watchers.add(watcher);
    watcher.began(this.#state());
  }

  unwatch(watcher: ClusterWatcher): void {
    this.watchers.delete(watcher);
  }

  sign(text: string): readonly Buffer[] {
    return [createHash("sha256").update(text).digest()];
  }

  httpAddresses(): Iterable<string> {
    return [this.http];
  }

  /** Exports the whole store as one chunk. */
  async exportPartition(): Promise<Buffer> {
    if (this.failure !== undefined) throw this.failure;
    const { store } = this.#keyspace;
    const { image } = store.image(0, Number.POSITIVE_INFINITY);
    const begin = { platform: "store", partitions: 1, nowMs: this.#runtime.wallMs() };
    const lsn = this.executed;
    const origin = { lineage: "live", epoch: 100, lsn, settled: lsn, ancestors: this.ancestors };
    const end = { lsn, entries: store.size, origin, born: 0 };
    return encodeChunk({ id: "only", kind: "image", bytes: image, begin, end });
  }

  lookUp(key: Buffer, done: LookedUp): void {
    const stored = this.#keyspace.store.peek(key, this.#runtime.wallMs());
    const sizeBytes = stored?.value.length ?? null;
    const where = { slot: 0, partition: 0, owner: this.nodeId, backups: [], incoming: "" };
    const sizes = { value_bytes: sizeBytes, memory_bytes: sizeBytes };
    done(this.failure, { ...where, found: stored !== undefined, ttl_seconds: null, ...sizes });
  }

  #state(): ClusterState {
    const member = { id: this.nodeId, peer: "127.0.0.1:1", http: this.http, zone: "" };
    return {
      node: this.nodeId,
      platform: "store",
      now_ms: 0,
      backup_count: 0,
      clients: [],
      warnings: [],
      table: {
        epoch: 1,
        coordinator: this.nodeId,
        members: [{ ...member, leaving: false, dead: "", ...release }],
        feature_level: thisRelease.level,
        owners: [0],
        backups: [[]],
        terms: [1],
        incoming: {},
        wanted: {},
      },
      samples: {},
      events: [],
      histories: {},
      hit_ratio: null,
      hit_ratios: [],
    };
  }
}

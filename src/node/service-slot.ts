import { RingcacheError } from "../base/errors.ts";
import type { Request } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/results/result.ts";
import type { NamespaceReport } from "../reports/namespace-report.ts";
import type {
  ClusterReport,
  ClusterWatcher,
  OwnerReport,
  StatsReport,
  StatusReport,
} from "../reports/report.ts";
import type { SlowLogReport } from "../reports/slow-log-report.ts";
import type { Via } from "../telemetry/metrics/operations.ts";
import type { CacheService, LookedUp, ScriptSetup } from "./cache-service.ts";
import type { JoinWait } from "./join-wait.ts";
import type { StorageState } from "./measurements/storage-state.ts";
import type { Done } from "./protocol/answers.ts";
import type { Batch } from "./routing/batch.ts";
import type { Filter } from "./watches/change.ts";
import type { Watcher } from "./watches/watcher.ts";

/**
 * A placeholder service for an HTTP or Redis server that starts before its node. Ports are bound first, so
 * that an unusable port fails the start before the node disturbs the cluster by joining. Requests fail with
 * NOT_READY until {@link attach} is called, so the servers hold them in {@link joinWait} first. Operations are
 * attributed to `via`.
 */
export class ServiceSlot implements CacheService {
  readonly nodeId: string;
  /** Reported in the status, where `ringcache import` and `export` look for it. */
  redisPort: number | undefined;
  /** For `CacheNodeOptions.scripts`. Undefined unless a Redis server with scripting uses this slot. */
  scripts: ScriptSetup | undefined;
  joinWait: JoinWait | undefined;
  readonly #via: Via;
  #service: CacheService | undefined;
  /** Describes the node's current startup step. Returns undefined if no long step is running. */
  #describeStartup: () => string | undefined = () => undefined;
  readonly #awaited: () => string;

  /** `awaited`: see `Startup.awaited`. */
  constructor(nodeId: string, via: Via, awaited: () => string = () => "") {
    this.#awaited = awaited;
    this.nodeId = nodeId;
    this.#via = via;
  }

  attach(service: CacheService): void {
    this.#service = service;
    this.joinWait = undefined;
  }

  /** Sets the source of the startup description that NOT_READY errors give until {@link attach} is called. */
  explain(describeStartup: () => string | undefined): void {
    this.#describeStartup = describeStartup;
  }

  get partitionCount(): number {
    return this.#attached().partitionCount;
  }

  get slowLog(): CacheService["slowLog"] {
    return this.#service?.slowLog;
  }

  get runtimeConfig(): CacheService["runtimeConfig"] {
    return this.#service?.runtimeConfig;
  }

  get transactions(): CacheService["transactions"] {
    return this.#service?.transactions;
  }

  requireReady(): void {
    this.#attached().requireReady();
  }

  get sharesWindow(): boolean {
    return this.#service?.sharesWindow ?? false;
  }

  /** Until the node has joined, requests fail at once. */
  get requestDeadlineMs(): number {
    return this.#service?.requestDeadlineMs ?? 0;
  }

  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number): void;
  execute(request: Request, done: Done, deadlineMs?: number): void {
    if (this.#service === undefined) done(this.#notReady(), null, this.nodeId);
    else this.#service.execute(request, done, deadlineMs, this.#via);
  }

  batch(): Batch | undefined {
    return this.#service?.batch(this.#via);
  }

  watchKeys(filter: Filter): Watcher {
    return this.#attached().watchKeys(filter);
  }

  serveScripts(setup: ScriptSetup): void {
    this.scripts = setup;
    this.#service?.serveScripts?.(setup);
  }

  owner(key: Buffer): OwnerReport {
    return this.#attached().owner(key);
  }

  stats(): StatsReport {
    return this.#attached().stats();
  }

  storageState(): StorageState | undefined {
    return this.#service?.storageState();
  }

  status(): StatusReport {
    return {
      ...this.#attached().status(),
      ...(this.redisPort !== undefined && { redis_port: this.redisPort }),
    };
  }

  async metrics(): Promise<string> {
    return await this.#attached().metrics();
  }

  async cluster(): Promise<ClusterReport> {
    return await this.#attached().cluster();
  }

  async clusterWarnings(): Promise<readonly string[]> {
    return await this.#attached().clusterWarnings();
  }

  async namespaceUsage(): Promise<NamespaceReport> {
    return await this.#attached().namespaceUsage();
  }

  async slowOperations(): Promise<SlowLogReport> {
    return await this.#attached().slowOperations();
  }

  async watch(watcher: ClusterWatcher): Promise<void> {
    await this.#attached().watch(watcher);
  }

  unwatch(watcher: ClusterWatcher): void {
    this.#service?.unwatch(watcher);
  }

  sign(text: string): readonly Buffer[] {
    return this.#attached().sign(text);
  }

  httpAddresses(): Iterable<string> {
    return this.#attached().httpAddresses();
  }

  async exportPartition(partition: number, id: string | undefined): Promise<Buffer> {
    return await this.#attached().exportPartition(partition, id);
  }

  lookUp(key: Buffer, done: LookedUp): void {
    if (this.#service === undefined) done(this.#notReady(), undefined);
    else this.#service.lookUp(key, done);
  }

  #attached(): CacheService {
    if (this.#service === undefined) throw this.#notReady();
    return this.#service;
  }

  #notReady(): RingcacheError {
    const awaited = this.#awaited();
    const joining = awaited === "" ? "joining the ring" : `joining the ring: waiting for ${awaited}`;
    return new RingcacheError("NOT_READY", `${this.nodeId} is still ${this.#describeStartup() ?? joining}.`);
  }
}

/**
 * Runs an extra node on each data folder that the cluster needs but no worker has taken. That node serves until a
 * worker asks for the folder, or until it has handed its partitions over.
 */

import { backoff } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import { rewordFor } from "../../base/option-names.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { PoolFolder } from "../../disk/pool-folder.ts";
import type { CacheNode } from "../../node/node.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { holds, memberOf } from "../../ring/partition-map/partition-map.ts";
import { unavailableIn } from "../../ring/partition-map/unavailable.ts";
import type { Log } from "../../telemetry/log.ts";
import { fitsInOneMember } from "../node/cache-size.ts";
import type { StartedNode } from "../node/direct-node.ts";
import type { LockedFolder } from "./choose-folder.ts";
import { foldersNeededBy, survey } from "./survey.ts";

const pollMs = 50;
/** How long free folders are left to workers that are starting. Requests wait meanwhile, so it is short. */
const claimWaitMs = 500;
/** The longest backoff between searches for free folders while partitions stay unavailable. */
const searchMsMax = 4_000;
const searchDelayMs = backoff({ firstMs: pollMs, maxMs: searchMsMax });

export interface AdoptionsOptions {
  readonly dir: string;
  readonly runtime: Runtime;
  readonly log: Log;
  /** The command-line flags that select this cluster, for use in a warning. */
  readonly clusterFlags: string;
  /** Starts a node on the folder. */
  start(locked: LockedFolder, signal: AbortSignal): Promise<StartedNode>;
}

export class Adoptions {
  /** The nodes that have joined. */
  readonly nodes = new Set<CacheNode>();
  readonly #options: AdoptionsOptions;
  readonly #running = new Set<Promise<void>>();
  readonly #starts = new Set<AbortController>();
  /** The worker's own node, once it has joined. */
  #worker: CacheNode | undefined;
  #state: "open" | "stopping" | "closed" = "open";
  #isSearching = false;
  #hasWarned = false;

  constructor(options: AdoptionsOptions) {
    this.#options = options;
  }

  /** Resolves when each folder is in use or its node is starting. */
  async adopt(folders: readonly PoolFolder[]): Promise<void> {
    const adoptIfFree = async (folder: PoolFolder): Promise<void> => {
      for (let waitedMs = 0; waitedMs < claimWaitMs; waitedMs += pollMs) {
        if (await folder.isInUse()) return;
        await sleep(this.#options.runtime, pollMs);
      }
      const lock = this.#state === "open" ? await folder.take() : undefined;
      if (lock === undefined) return;
      const running = this.#run({ folder, lock })
        .finally(() => lock.release())
        .catch((error) => this.#warn(`${folder.disk.location} can't be opened: ${messageOf(error)}`))
        .finally(() => this.#running.delete(running));
      this.#running.add(running);
    };
    await Promise.all(folders.map(adoptIfFree));
  }

  /** From now on, adopts folders whenever partitions are unavailable. */
  follow(worker: CacheNode): void {
    this.#worker = worker;
    worker.ring.on("map", () => void this.#search(worker));
    void this.#search(worker);
  }

  /** Adopts no more folders. The nodes keep serving, because the application may still use the cache. */
  stop(): void {
    if (this.#state === "open") this.#state = "stopping";
    for (const start of this.#starts) start.abort();
  }

  /** Stops the adopted nodes. Entries that haven't been handed over stay in their folders. */
  async close(): Promise<void> {
    this.stop();
    this.#state = "closed";
    await Promise.all(this.#running);
  }

  async #search({ ring }: CacheNode): Promise<void> {
    if (this.#isSearching) return;
    const { clusterFlags, dir, runtime } = this.#options;
    const awaited = (): string[] =>
      unavailableIn(ring.map)
        .holders.filter(hasDisk)
        .map(({ id }) => id);
    this.#isSearching = true;
    for (let searches = 0; this.#state === "open" && awaited().length > 0; searches++) {
      try {
        const folders = await survey(dir, ring.config, runtime);
        const missing = awaited().filter((id) => !folders.some(({ node }) => node === id));
        if (missing.length > 0 && searchDelayMs(searches) === searchMsMax)
          this.#warn(
            `partitions wait for the data folders of ${missing.join(", ")}, which are not in ${dir}. If they are lost, run \`ringcache recover --accept-loss ${clusterFlags}\``,
          );
        await this.adopt(
          foldersNeededBy(
            ring.map,
            folders.filter(({ node = "" }) => memberOf(ring.map, node)?.dead !== ""),
          ),
        );
      } catch (error) {
        this.#warn(messageOf(error));
      }
      await sleep(runtime, searchDelayMs(searches));
    }
    this.#isSearching = false;
  }

  async #run(locked: LockedFolder): Promise<void> {
    if (this.#state !== "open") return;
    const { log, start } = this.#options;
    const abort = new AbortController();
    this.#starts.add(abort);
    const { node, release } = await start(locked, abort.signal).finally(() => this.#starts.delete(abort));
    const dir = locked.folder.disk.location;
    log.info(
      { event: "folder-adopted", dir, member: node.nodeId },
      `no worker has taken ${dir}: serving it from this process`,
    );
    this.nodes.add(node);
    try {
      await this.#serve(node, locked);
    } finally {
      this.nodes.delete(node);
      await node.leave();
      await release();
    }
  }

  /** Resolves when the adopted node should leave. A node whose entries fit nowhere else keeps serving them. */
  async #serve(node: CacheNode, { folder, lock }: LockedFolder): Promise<void> {
    const { runtime } = this.#options;
    const { ring, nodeId } = node;
    const untilMs = runtime.monotonicMs() + ring.config.recoveryWaitMs;
    while (this.#state !== "closed" && !(await folder.isReclaimed(lock))) {
      if (ring.state !== "open" && !ring.map.assignments.some((one) => holds(one, nodeId))) return;
      // A large cache waits for late workers, because moving its entries to fewer workers would cause evictions.
      const isDue = runtime.monotonicMs() >= untilMs || (node.ready && fitsInOneMember(node));
      if (isDue && this.#worker?.ring.state === "open") void node.evacuate();
      await sleep(runtime, pollMs);
    }
  }

  /** Logs the first failure, and emits it as a process warning even if there is a logger. */
  #warn(error: string): void {
    if (this.#hasWarned || this.#state !== "open") return;
    this.#hasWarned = true;
    this.#options.log.warn({ event: "folder-unavailable", error }, error);
    process.emitWarning(rewordFor([this.#options.dir])(error), {
      type: "RingcacheWarning",
      code: "RINGCACHE_DATA",
    });
  }
}

/** The node's side of the thread boundary, which serves the application's messages in order. */

import { RingcacheError } from "../../../base/errors.ts";
import { type Runtime, settledWithin } from "../../../base/runtime.ts";
import type { Change, Filter } from "../../../node/watches/change.ts";
import type { Watcher } from "../../../node/watches/watcher.ts";
import type { ExitStep } from "../../../process/process-exit.ts";
import type { QueryCacheStatus } from "../../../telemetry/metrics/query-metrics.ts";
import type { DirectNode } from "../../node/direct-node.ts";
import { Flag, type FromNode, type NodeCalls, type ToNode } from "../shared/messages.ts";
import { adoptNetworkDefaults } from "../shared/network-defaults.ts";
import { messageBytesMax } from "../shared/outbox.ts";
import { sentErrorOf } from "../shared/sent-error.ts";
import { LockRenewals } from "./lock-renewals.ts";
import type { RedisEndpoint } from "./redis-endpoint.ts";
import { RequestServer } from "./request-server.ts";
import type { SpanRecorder } from "./span-recorder.ts";

const changesPerReplyMax = 256;
const stalledCheckMs = 100;
/** How long to wait for the status of the application's query caches. Well below a node's time to answer a poll. */
const queryCachesWaitMs = 300;
const callsWithoutNode: readonly (keyof NodeCalls)[] = ["redisPort", "drain", "leave"];

export interface NodeServerOptions {
  readonly handle: DirectNode;
  /** See `Flag`. */
  readonly flags: Int32Array;
  /** Default: no tracing. */
  readonly spans?: SpanRecorder | undefined;
  readonly redis?: Pick<RedisEndpoint, "open" | "close"> | undefined;
  readonly hasDisk?: boolean;
  post(message: FromNode): void;
}

export class NodeServer {
  readonly #handle: DirectNode;
  readonly #runtime: Runtime;
  readonly #flags: Int32Array;
  readonly #requests: RequestServer;
  readonly #locks: LockRenewals;
  readonly #redis: NodeServerOptions["redis"];
  readonly #hasDisk: boolean;
  readonly #watchers = new Map<number, Watcher>();
  /** Messages that wait for the next tick, so that a burst of requests doesn't delay heartbeats. */
  #backlog: ToNode[] | undefined;
  #left: Promise<void> | undefined;
  #hasLeft = false;
  /** The latest status of the application's query caches. */
  #queryCaches: readonly QueryCacheStatus[] = [];
  /** The unanswered request for that status. A blocked application gets only one. */
  #queryCachesAsked: Promise<unknown> | undefined;
  #onQueryCaches: (() => void) | undefined;
  #stalled: Promise<void> | undefined;

  /** Starts the node, unless it has joined already. */
  constructor({ handle, flags, spans, redis, hasDisk = false, post }: NodeServerOptions) {
    this.#hasDisk = hasDisk;
    this.#redis = redis;
    this.#handle = handle;
    this.#runtime = handle.runtime;
    this.#flags = flags;
    this.#requests = new RequestServer(handle, spans, post);
    this.#locks = new LockRenewals(handle, post);
    post({ type: "started" });
    handle.namespaces.queryCaches = () => this.#askQueryCaches();
    handle.onJoinChange = () => this.#reportJoin();
    if (handle.joining === undefined) this.#reportJoin();
    else handle.joining.start();
    // Open the port now: a dead thread's Redis clients are already reconnecting. The endpoint reports any failure.
    if (redis !== undefined) this.#openRedis().catch(() => {});
  }

  receive(message: ToNode): void {
    if (this.#backlog !== undefined) this.#backlog.push(message);
    else if (this.#serve(message)) this.#continueSoon([]);
  }

  /** Handles a message, and returns whether it was so large that further messages must wait for the next tick. */
  #serve(message: ToNode): boolean {
    if ("byteLength" in message) {
      this.#requests.serve(message);
      return message.byteLength > messageBytesMax / 2;
    }
    if (message.type === "usage") this.#requests.record(message);
    else if (message.type === "queryCaches") this.#receiveQueryCaches(message.statuses);
    else if (message.type === "keepLock") this.#locks.keep(message);
    else if (message.type === "dropLock") this.#locks.drop(message.id);
    else if (message.type === "read") this.#requests.window.release(message.sizeBytes);
    else if (message.type === "network") adoptNetworkDefaults(message.defaults);
    else if (message.type === "exit") void this.#exit(message.step);
    else void this.#call(message.id, message.method, message.args);
    return false;
  }

  #continueSoon(backlog: ToNode[]): void {
    this.#backlog = backlog;
    this.#runtime.soon(() => {
      for (let message = backlog.shift(); message !== undefined; message = backlog.shift())
        if (this.#serve(message)) return this.#continueSoon(backlog);
      this.#backlog = undefined;
    });
  }

  /** Fetches the status of the query caches from the application, or returns the previous one if it is busy. */
  async #askQueryCaches(): Promise<readonly QueryCacheStatus[]> {
    this.#queryCachesAsked ??= settledWithin(
      this.#runtime,
      new Promise<void>((resolve) => {
        this.#onQueryCaches = resolve;
        this.#requests.post({ type: "queryCachesWanted" });
      }),
      queryCachesWaitMs,
    );
    await this.#queryCachesAsked;
    return this.#queryCaches;
  }

  #receiveQueryCaches(statuses: readonly QueryCacheStatus[]): void {
    this.#queryCaches = statuses;
    this.#queryCachesAsked = undefined;
    this.#onQueryCaches?.();
  }

  #reportJoin(): void {
    const handle = this.#handle;
    if (handle.joining !== undefined) {
      const { isStuck, error, refusal, obstacle } = handle.joining.status;
      this.#requests.post({
        type: "joining",
        isStuck,
        error: sentErrorOf(error),
        refusal: refusal && sentErrorOf(refusal),
        obstacle: obstacle && sentErrorOf(obstacle),
      });
      return;
    }
    let { facts, nodeCount } = handle;
    this.#requests.post({ type: "joined", facts, nodeCount, table: this.#requests.openTable() });
    const postChangedFacts = (): void => {
      if (nodeCount === handle.nodeCount && JSON.stringify(facts) === JSON.stringify(handle.facts)) return;
      ({ facts, nodeCount } = handle);
      this.#requests.post({ type: "facts", facts, nodeCount });
    };
    for (const event of ["map", "clients", "stranded"] as const) handle.node.ring.on(event, postChangedFacts);
  }

  async #call(id: number, method: keyof NodeCalls, args: unknown[]): Promise<void> {
    try {
      // A call that needs the node arrives before the join only if it is being repeated on a new thread.
      if (this.#handle.joining !== undefined && !callsWithoutNode.includes(method))
        await this.#handle.joining.joined(
          method === "status" || method === "metrics" ? this.#handle.requestDeadlineMs : undefined,
        );
      const value = await (this.#calls[method] as (...given: unknown[]) => Promise<unknown>)(...args);
      this.#requests.post({ type: "reply", id, value });
    } catch (error) {
      this.#requests.post({ type: "reply", id, error: sentErrorOf(error) });
    }
  }

  readonly #calls: NodeCalls = {
    status: () => this.#handle.status(),
    metrics: () => this.#handle.metrics(),
    unsaved: () => this.#handle.unsaved(),
    whenReady: () => this.#handle.whenReady(),
    areMembersDown: (timeoutMs) => this.#handle.areMembersDown(timeoutMs),
    renewLease: async (partition) => {
      const { near } = this.#handle.node;
      await near?.whenLeased(near.sourceOf(partition));
    },
    logSlow: async (command, key, durationMs) => this.#handle.logSlow(command, key, durationMs),
    nextChanges: (watch, filter) => this.#nextChanges(watch, filter),
    closeWatch: async (watch) => {
      this.#watchers.get(watch)?.close();
      this.#watchers.delete(watch);
    },
    redisPort: async () => {
      const port = await this.#openRedis();
      // Fail if the join was refused, or Redis clients would wait for a join that may never come.
      const refusal = this.#handle.joining?.status.refusal;
      if (refusal !== undefined) throw refusal;
      return port;
    },
    drain: (hasJoined) => this.#drain(hasJoined),
    leave: () => this.#leave(),
  };

  /** Returns a watch's next batch. If a blocked application stops asking, the watcher overflows and reports a gap. */
  async #nextChanges(watch: number, filter: Filter): Promise<readonly Change[]> {
    const watcher = this.#watchers.get(watch) ?? this.#handle.watchKeys(filter);
    this.#watchers.set(watch, watcher);
    const changes: Change[] = [];
    for (let change = await watcher.next(); change !== undefined; change = watcher.take())
      if (changes.push(change) === changesPerReplyMax) break;
    return changes;
  }

  /** Drains the node. That aborts a pending join and fails all calls, so a replacement thread joins first. */
  async #drain(hasJoined: boolean): Promise<void> {
    const handle = this.#handle;
    void this.#whenStalled();
    if (handle.joining !== undefined)
      await (hasJoined ? handle.joining.joinedOrStuck() : this.#finishWrites());
    if (!hasJoined || handle.joining === undefined) return await handle.drain();
    // The reply doesn't wait for a stuck join, because that would keep the process alive throughout an outage.
    handle.joining.wait(undefined, () => void handle.drain().catch(() => {}));
  }

  #leave(): Promise<void> {
    this.#requests.window.lift("closing");
    void this.#whenStalled();
    this.#left ??= this.#finishWrites()
      .then(() => this.#closeRedis())
      .then(() => this.#handle.leave())
      .finally(() => {
        this.#hasLeft = true;
      });
    return this.#left;
  }

  /** Opens the port once joined or stuck. Clients queue commands for a closed port, but fail on LOADING errors. */
  async #openRedis(): Promise<number> {
    if (this.#redis === undefined)
      throw new RingcacheError(
        "PORT_UNUSABLE",
        "the Redis server could not be loaded: see the process's warnings",
      );
    await this.#handle.joining?.joinedOrStuck();
    return await this.#redis.open();
  }

  /** Closes the Redis server after the handover. Must precede leaving, because the last requests need the node. */
  async #closeRedis(): Promise<void> {
    if (this.#redis === undefined) return;
    if (this.#handle.joining === undefined) await this.#handle.handOver();
    await this.#redis.close();
  }

  /** Waits for pending writes, because a script may end before its node has joined or without awaiting them. */
  async #finishWrites(): Promise<void> {
    const { joining, requestDeadlineMs } = this.#handle;
    const { writes } = this.#requests;
    if (writes.count === 0) return;
    const finished = writes.idle();
    if (joining !== undefined) await Promise.race([finished, joining.joinedOrStuck()]);
    if (this.#handle.joining === undefined) await settledWithin(this.#runtime, finished, requestDeadlineMs);
  }

  async #exit(step: ExitStep): Promise<void> {
    this.#requests.window.lift("exiting");
    const work = step === "drain" ? this.#drainAtExit() : this.#leave();
    await Promise.race([work, this.#whenStalled()]).catch((error) => {
      if (error?.code === "SAVE_FAILED") this.#requests.post({ type: "lost", error: sentErrorOf(error) });
    });
    // The application counts a write without a result as lost.
    this.#requests.flush();
    markExitStepDone(this.#flags, step);
  }

  async #drainAtExit(): Promise<void> {
    if (this.#left !== undefined) return await this.#left;
    await this.#finishWrites();
    // The writes of `exit` listeners are still to come. Draining would stop a join, and members with disks that drain
    // together would leave their partitions unavailable.
    if (this.#handle.joining === undefined && !this.#hasDisk) await this.#handle.handOver();
  }

  /** Publishes the handover's progress. Resolves, and tells the application, if it can't continue. */
  #whenStalled(): Promise<void> {
    this.#stalled ??= new Promise<void>((resolve) => {
      // A node on standby may have outlasted an earlier outage.
      if (!this.#handle.isStalled) this.#requests.post({ type: "stalled", isStalled: false });
      const check = (): void => {
        if (this.#hasLeft) return;
        Atomics.store(this.#flags, Flag.progress, this.#handle.progress);
        if (this.#handle.isStalled) {
          this.#requests.post({ type: "stalled", isStalled: true });
          resolve();
        } else this.#runtime.after(stalledCheckMs, check);
      };
      check();
    }).then(() => {
      this.#stalled = undefined;
    });
    return this.#stalled;
  }
}

/** Wakes an application that is waiting to exit. */
export function markExitStepDone(flags: Int32Array, step: ExitStep): void {
  Atomics.store(flags, Flag[step], 1);
  Atomics.notify(flags, Flag[step]);
}

/**
 * Runs the application's ownership hooks one call at a time. `own` and `release` queue a *task* for one partition. A
 * partition's tasks run in the order in which they were queued, and tasks for the same hook with the same reason share
 * one *call*.
 *
 * A call moves the `OwnershipEpoch.hooks` of each of its partitions:
 *
 * | Hook        | Before           | During    | After success | After failure |
 * |-------------|------------------|-----------|---------------|---------------|
 * | `onOwn`     | none or released | loading   | owned         | none          |
 * | `onRelease` | owned            | releasing | released      | owned         |
 *
 * A task is dropped if, when its call would begin, it is no longer wanted or its partition is not in a "before" state.
 * With `whenHookFails: "continue"`, a hook that throws counts as a success. With `"retry"`, the caller of `own` or
 * `release` queues the task again, and this class makes the repeated calls smaller, to isolate the partition whose data
 * makes the hook throw.
 */

import { counted } from "../../base/counted.ts";
import { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { inNeutralContext } from "../../base/neutral-context.ts";
import { microtask, type Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { HooksReading } from "../../telemetry/metrics/snapshot.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import type {
  Hook,
  HookName,
  OwnershipChange,
  OwnReason,
  ReleaseReason,
  WhenHookFails,
} from "./hook-types.ts";
import type { LateSaves } from "./late-saves.ts";
import type { OwnershipEpoch } from "./ownership-epoch.ts";

/** A hook that has run this long is listed among the node's warnings, because requests begin to time out. */
const blockingMs = 5_000;
const slowHookMs = 10_000;
/** With `"retry"`, a hook's signal aborts after this time, and the hooks of other partitions continue. */
const timeoutMs = 30_000;

/** The table above. */
const transitions = {
  onOwn: { during: "loading", success: "owned", failure: "none" },
  onRelease: { during: "releasing", success: "released", failure: "owned" },
} as const;

export interface HooksOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly whenHookFails: WhenHookFails;
}

/** One partition's part in a call. */
interface Task {
  readonly name: HookName;
  readonly reason: OwnReason | ReleaseReason;
  readonly ownershipEpoch: OwnershipEpoch;
  /** Checked just before the call, because the partition's state may have changed while the task was queued. */
  isNeeded(): boolean;
  done(): void;
}

interface Failure {
  readonly name: HookName;
  readonly error: unknown;
  /** How many partitions the failed call had. */
  readonly partitions: number;
  /** Drives the backoff. It is 1 after a shared call, and grows with each failure in a call for this partition alone. */
  readonly times: number;
}

interface Call {
  readonly name: HookName;
  readonly tasks: readonly Task[];
  readonly startedAtMs: number;
  readonly abort: AbortController;
  /**
   * - `running`: no other call begins. Leads to `overdue` after `timeoutMs`, but only with `"retry"`.
   * - `overdue`: the signal has aborted, and calls for other partitions may begin. The hook may still change the state
   *   of its own partitions, so their tasks wait until it returns. Its result still counts.
   */
  state: "running" | "overdue";
}

export class Hooks {
  /** Hooks may be added to both lists at any time. */
  readonly onOwn: Hook<OwnReason>[] = [];
  readonly onRelease: Hook<ReleaseReason>[] = [];
  /** Whether a failed hook holds its ownership change back. */
  readonly retries: boolean;
  /** Absent in a cache, whose replicas take over without `onRelease`. */
  lateSaves: LateSaves | undefined;
  readonly #options: HooksOptions;
  #queue: Task[] = [];
  /** The calls whose hooks haven't returned. At most one is `running`, and no two have a partition in common. */
  readonly #calls = new Set<Call>();
  readonly #failures = { onOwn: 0, onRelease: 0 };
  readonly #finishedMs = { onOwn: 0, onRelease: 0 };
  /** The partitions whose latest hook has failed and will be repeated. */
  readonly #failing = new Map<OwnershipEpoch, Failure>();
  /**
   * The most partitions in a call that repeats failed tasks. A failed call halves the limit, and a successful call
   * doubles it.
   */
  #retryPartitionsMax = Number.POSITIVE_INFINITY;
  readonly #idleListeners: (() => void)[] = [];

  constructor(options: HooksOptions) {
    this.#options = options;
    this.retries = options.whenHookFails === "retry";
  }

  /** Whether no hook is running or queued. */
  get isIdle(): boolean {
    return this.#queue.length + this.#calls.size === 0;
  }

  idle(): Promise<void> {
    return this.isIdle ? Promise.resolve() : new Promise((resolve) => this.#idleListeners.push(resolve));
  }

  /** Whether a hook is running or queued for the partition, in any ownership epoch. */
  isPending(partition: number): boolean {
    return this.#tasks.some((task) => partitionOf(task) === partition);
  }

  /**
   * The partitions whose state `onRelease` has yet to save. They have served, and their `onRelease` is running or
   * queued, or they are loaded and among `held`.
   */
  unsaved(held: readonly OwnershipEpoch[] = []): number[] {
    if (this.onRelease.length === 0) return [];
    const releasing = this.#tasks
      .filter(({ name }) => name === "onRelease")
      .map((task) => task.ownershipEpoch);
    const loaded = [...releasing, ...held.filter(({ hooks }) => hooks === "owned")];
    return [...new Set(loaded.filter(({ hasServed }) => hasServed).map(({ partition }) => partition))];
  }

  get #tasks(): Task[] {
    return [...this.#queue, ...[...this.#calls].flatMap((call) => call.tasks)];
  }

  /** Undefined unless the partition's latest hook has failed. */
  failureOf(ownershipEpoch: OwnershipEpoch): Failure | undefined {
    return this.#failing.get(ownershipEpoch);
  }

  /** Runs `onOwn`, unless the partition is loaded by then. `OwnershipEpoch.hooks` shows the outcome. Never rejects. */
  own(ownershipEpoch: OwnershipEpoch, reason: OwnReason, isWanted: () => boolean): Promise<void> {
    return this.#enqueue(
      "onOwn",
      reason,
      ownershipEpoch,
      () => ownershipEpoch.hooks !== "owned" && isWanted(),
    );
  }

  /** Runs `onRelease`, if the partition is loaded by then. Otherwise like {@link own}. */
  release(ownershipEpoch: OwnershipEpoch, reason: ReleaseReason, isWanted: () => boolean): Promise<void> {
    if (this.onRelease.length === 0) return Promise.resolve(this.releaseWithoutHook(ownershipEpoch));
    return this.#enqueue(
      "onRelease",
      reason,
      ownershipEpoch,
      () => ownershipEpoch.hooks === "owned" && isWanted(),
    );
  }

  /** Ends the work on a partition whose state needs no saving, before its next owner can begin. */
  releaseWithoutHook(ownershipEpoch: OwnershipEpoch): void {
    const { hooks, lifetime } = ownershipEpoch;
    if (hooks === "owned" && lifetime.isUsedByHook) ownershipEpoch.hooks = "released";
    lifetime.end();
  }

  /** Aborts the hook that runs for an ended ownership epoch, and releases what is still loaded as `lost`. */
  endOwnershipEpoch(ownershipEpoch: OwnershipEpoch): void {
    this.#failing.delete(ownershipEpoch);
    ownershipEpoch.lifetime.end();
    for (const { tasks, abort } of this.#calls)
      if (tasks.some((task) => task.ownershipEpoch === ownershipEpoch)) abort.abort(lostError());
    if (ownershipEpoch.hooks !== "none" && ownershipEpoch.hooks !== "released")
      void this.release(ownershipEpoch, "lost", () => true);
  }

  read(): HooksReading {
    const runningMs = { onOwn: 0, onRelease: 0 };
    for (const call of this.#calls) runningMs[call.name] ||= this.#runningMsOf(call);
    return { runningMs, failures: { ...this.#failures } };
  }

  /** How long each hook has run in total. */
  get totalMs(): Record<HookName, number> {
    const totalMs = { ...this.#finishedMs };
    for (const call of this.#calls) totalMs[call.name] += this.#runningMsOf(call);
    return totalMs;
  }

  /** One sentence for each hook that blocks partitions or keeps failing. */
  warnings(node: string): string[] {
    const slow = [...this.#calls]
      .filter((call) => this.#runningMsOf(call) >= blockingMs)
      .map(
        (call) =>
          `${call.name} of ${node} has been running for ${Math.floor(this.#runningMsOf(call) / 1_000)} s, and blocks ${counted(call.tasks.length, "partition")}`,
      );
    const failing = (["onOwn", "onRelease"] as const).flatMap((name) => {
      const all = [...this.#failing].filter(([, one]) => one.name === name);
      if (all.length === 0) return [];
      return `${name} of ${node} fails for ${describedPartitions(all.map(([{ partition }]) => partition))}, and is retried: ${redactedMessageOf(all.at(-1)![1].error)}`;
    });
    return [...slow, ...failing];
  }

  #runningMsOf({ startedAtMs }: Call): number {
    return this.#options.runtime.monotonicMs() - startedAtMs;
  }

  #enqueue(
    name: HookName,
    reason: Task["reason"],
    ownershipEpoch: OwnershipEpoch,
    isNeeded: () => boolean,
  ): Promise<void> {
    // Successes may have raised the limit since the failure, so a retry lowers it to a quarter of the call that failed.
    const failedCallSize = this.#failing.get(ownershipEpoch)?.partitions ?? Number.POSITIVE_INFINITY;
    this.#retryPartitionsMax = Math.min(this.#retryPartitionsMax, Math.ceil(failedCallSize / 4));
    return new Promise((done) => {
      this.#queue.push({ name, reason, ownershipEpoch, isNeeded, done });
      // Deferred, so that tasks which are queued together share a call.
      microtask(() => this.#startNextCall());
    });
  }

  #startNextCall(): void {
    if ([...this.#calls].some(({ state }) => state === "running")) return;
    const tasks = this.#takeTasks();
    if (tasks.length > 0) void this.#call(tasks);
    else if (this.isIdle) for (const resolve of this.#idleListeners.splice(0)) resolve();
  }

  /** Takes the tasks of the next call from the queue, and drops those that are no longer needed. */
  #takeTasks(): Task[] {
    // The partitions whose further tasks must wait: those of overdue calls, and those with an earlier task in the queue.
    const busy = new Set([...this.#calls].flatMap(({ tasks }) => tasks.map(partitionOf)));
    const taken: Task[] = [];
    this.#queue = this.#queue.filter((task) => {
      if (busy.has(partitionOf(task))) return true;
      if (!task.isNeeded()) {
        task.done();
        return false;
      }
      busy.add(partitionOf(task));
      if (!this.#mayJoin(taken, task)) return true;
      taken.push(task);
      return false;
    });
    return taken;
  }

  /** Repeated tasks never share a call with first ones, which their failure would hold back. */
  #mayJoin(taken: readonly Task[], task: Task): boolean {
    const [first] = taken;
    if (first === undefined) return true;
    if (first.name !== task.name || first.reason !== task.reason) return false;
    const hasFailed = this.#failing.has(task.ownershipEpoch);
    if (this.#failing.has(first.ownershipEpoch) !== hasFailed) return false;
    return !hasFailed || taken.length < this.#retryPartitionsMax;
  }

  async #call(tasks: readonly Task[]): Promise<void> {
    const { log, runtime } = this.#options;
    const { name, reason } = tasks[0]!;
    const abort = new AbortController();
    const call: Call = { name, tasks, abort, startedAtMs: runtime.monotonicMs(), state: "running" };
    if (reason === "lost") abort.abort(lostError());
    for (const { ownershipEpoch } of tasks) {
      ownershipEpoch.hooks = transitions[name].during;
      if (name === "onOwn") ownershipEpoch.lifetime = ownershipEpoch.lifetime.renewed();
    }
    this.#calls.add(call);
    const slow = runtime.after(slowHookMs, () =>
      log.warn(
        { event: "hook-slow", hook: name, partitions: tasks.map(partitionOf) },
        `${name} has been running for ${slowHookMs} ms; its partitions are blocked`,
      ),
    );
    const timeout = this.retries ? runtime.after(timeoutMs, () => this.#timedOut(call)) : undefined;
    let failure: { error: unknown } | undefined;
    // Resolves with false if repeating the call could help. It can't if the hook has only obeyed its aborted signal.
    const attempt = async (): Promise<boolean> => {
      failure = await this.#invoke(call);
      return (
        failure === undefined || [failure.error, Object(failure.error).cause].includes(abort.signal.reason)
      );
    };
    // No caller retries the `onRelease` of an ownership epoch that is over, so `LateSaves` repeats it within this call.
    const isLate = reason === "lost" && tasks[0]!.ownershipEpoch.state === "over";
    await (isLate && this.lateSaves !== undefined ? this.lateSaves.run(attempt) : attempt());
    slow.cancel();
    timeout?.cancel();
    this.#calls.delete(call);
    this.#finishedMs[name] += this.#runningMsOf(call);
    this.#retryPartitionsMax =
      failure === undefined ? 2 * this.#retryPartitionsMax : Math.ceil(tasks.length / 2);
    for (const task of tasks) this.#finish(task, failure, tasks.length);
    // The partitions' next steps come first, because they may queue further hooks.
    microtask(() => this.#startNextCall());
  }

  #timedOut(call: Call): void {
    call.state = "overdue";
    call.abort.abort(new RingcacheError("DEADLINE_EXCEEDED", `${call.name} timed out after ${timeoutMs} ms`));
    this.#startNextCall();
  }

  /** Calls the hooks one after the other. Returns the error that holds the ownership change back, if any. */
  async #invoke({ name, tasks, abort }: Call): Promise<{ error: unknown } | undefined> {
    const { log } = this.#options;
    const { reason } = tasks[0]!;
    const context = { reason, signal: abort.signal, ...partitionAccessOf(name, tasks) };
    for (const hook of this[name] as Hook<Task["reason"]>[]) {
      try {
        // Asserted here, so that a violation fails only this call's partitions.
        invariant(
          tasks.every(({ ownershipEpoch }) => ownershipEpoch.hooks === transitions[name].during),
          "a partition has changed its state during a hook",
        );
        invariant(
          [...this.#calls].filter(({ state }) => state === "running").length <= 1,
          "two hooks run at once",
        );
        await inNeutralContext(() => hook(tasks.map(partitionOf), context));
      } catch (error) {
        const isRepeated =
          this.retries && tasks.some(({ ownershipEpoch }) => ownershipEpoch.state !== "over");
        this.#failures[name]++;
        log.error(
          {
            event: "hook-failed",
            hook: name,
            partitions: tasks.map(partitionOf),
            error: redactedMessageOf(error),
          },
          `${name} threw for ${describedPartitions(tasks.map(partitionOf))}; ${isRepeated ? "it will be retried" : "the ownership change continues"}`,
        );
        if (this.retries) return { error };
      }
    }
    return undefined;
  }

  #finish(
    { name, ownershipEpoch, done }: Task,
    failure: { error: unknown } | undefined,
    partitions: number,
  ): void {
    const times = partitions > 1 ? 1 : (this.#failing.get(ownershipEpoch)?.times ?? 0) + 1;
    if (failure === undefined || ownershipEpoch.state === "over") this.#failing.delete(ownershipEpoch);
    else this.#failing.set(ownershipEpoch, { name, error: failure.error, partitions, times });
    ownershipEpoch.hooks = transitions[name][failure === undefined ? "success" : "failure"];
    if (ownershipEpoch.hooks !== "owned") ownershipEpoch.lifetime.end();
    done();
  }
}

function partitionOf({ ownershipEpoch }: Task): number {
  return ownershipEpoch.partition;
}

/**
 * Captures each partition's token and signal, so that a hook which keeps its context never gets those of a later
 * `onOwn`.
 */
function partitionAccessOf(
  name: HookName,
  tasks: readonly Task[],
): Pick<OwnershipChange<never>, "token" | "signalFor"> {
  const owned = new Map(
    tasks.map(({ ownershipEpoch: { partition, token, lifetime } }) => [partition, { token, lifetime }]),
  );
  const find = (partition: number): Pick<OwnershipEpoch, "token" | "lifetime"> => {
    if (owned.has(partition)) return owned.get(partition)!;
    throw new RingcacheError("HOOK_RESTRICTED", `partition ${partition} isn't among those of this ${name}`);
  };
  return {
    token: (partition) => find(partition).token,
    signalFor(partition) {
      const { lifetime } = find(partition);
      lifetime.isUsedByHook = true;
      return lifetime.signal;
    },
  };
}

/** Names a few partitions, and counts more. */
export function describedPartitions(partitions: readonly number[]): string {
  if (partitions.length > 4) return counted(partitions.length, "partition");
  return `partition${partitions.length === 1 ? "" : "s"} ${partitions.join(", ")}`;
}

function lostError(): RingcacheError {
  return new RingcacheError("CLOSED", "this node no longer owns the hook's partitions");
}

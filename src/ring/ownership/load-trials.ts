/**
 * Makes a member whose `onOwn` has never succeeded leave its partitions to the others. It then tries one partition at a
 * time, with a backoff. The first success ends this for good: later failures are more likely the fault of the database or
 * of a partition's data, which would follow the partition from member to member.
 */
import { backoff } from "../../base/backoff.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { About } from "../../config/release.ts";
import type { Log } from "../../telemetry/log.ts";
import {
  type Assignment,
  aboutOf,
  type Member,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import type { BroadcastResult } from "../rpc/calls.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import type { Hooks } from "./hooks.ts";

/** Returns the partitions that the receiver owns but hasn't loaded. */
const method = "ring.unloaded";
const checkEveryMs = 250;
/** How long `onOwn` may keep throwing. The calls that wait for it can still meet their deadline elsewhere. */
const throwingMsMax = 3_000;
/** How long the first `onOwn` may run if another member has had its partitions, and how long any other may. */
const firstRunMsMax = 15_000;
const runMsMax = 30_000;
const trialDelayMsMax = 60_000;
const trialDelayMs = backoff({ firstMs: 5_000, maxMs: trialDelayMsMax });

export interface LoadTrialsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly hooks: Hooks;
  readonly held: HeldPartitions;
  /** Whether the partitions have entries, whose last copy must not be given up. */
  readonly hasData: boolean;
  readonly membership: { readonly self: Member; isolate(): Promise<void> };
  readonly ring: {
    readonly map: PartitionMap;
    readonly state: string;
    on(name: "map" | "owned", listener: () => void): unknown;
    handle(method: string, handler: () => unknown): void;
    broadcast(method: string): Promise<BroadcastResult[]>;
  };
  announce(about: About): void;
}

export class LoadTrials {
  readonly #options: LoadTrialsOptions;
  #hasLoaded = false;
  /** The partitions that this member has had. Trials keep to these, because they have suffered already. */
  readonly #tried = new Set<number>();
  #throwsSinceMs: number | undefined;
  #trials = 0;
  #delayMs = 0;
  #trialAtMs = 0;
  #timer: Timer | undefined;

  constructor(options: LoadTrialsOptions) {
    this.#options = options;
    const { held, hooks, ring } = options;
    ring.handle(method, () =>
      held.all().flatMap(({ partition }) => (held.isLoaded(partition) ? [] : partition)),
    );
    if (hooks.retries) for (const event of ["map", "owned"] as const) ring.on(event, () => this.#check());
  }

  get #loadsOnly(): readonly number[] | undefined {
    return aboutOf(this.#options.membership.self).loadsOnly;
  }

  #check(): void {
    const { held, ring, runtime } = this.#options;
    if (this.#hasLoaded || ring.state !== "open") return;
    this.#timer?.cancel();
    const partitions = held.all().map(({ partition }) => partition);
    this.#hasLoaded = partitions.some((partition) => held.isLoaded(partition));
    if (this.#hasLoaded && this.#loadsOnly !== undefined) this.#announce(undefined);
    if (this.#hasLoaded || (partitions.length === 0 && this.#loadsOnly === undefined)) return;
    this.#timer = runtime.after(checkEveryMs, () => this.#check());
    for (const partition of partitions) this.#tried.add(partition);
    if (partitions.length > 0) this.#watch(partitions.map((partition) => ring.map.assignments[partition]!));
    else if (runtime.monotonicMs() >= this.#trialAtMs) void this.#beginTrial();
  }

  #watch(assignments: readonly Assignment[]): void {
    const { hasData, held, hooks, membership, ring, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    const isFirst = this.#loadsOnly === undefined;
    const hasReplica = ({ replicas }: Assignment): boolean =>
      replicas.some((id) => memberOf(ring.map, id)?.dead === "");
    const runningMs = hooks.read().runningMs.onOwn;
    const isFailing = this.#loadsOnly?.length === 0;
    const isImpatient = isFailing || (isFirst && assignments.some(hasReplica));
    const hangs = runningMs >= (isImpatient ? firstRunMsMax : runMsMax);
    const throws = held.all().some((one) => hooks.failureOf(one) !== undefined);
    if (throws) this.#throwsSinceMs ??= nowMs;
    const keepsThrowing = throws && (!isFirst || nowMs - this.#throwsSinceMs! >= throwingMsMax);
    if (!isFailing && (hangs || keepsThrowing)) this.#giveUp(hangs);
    // The delay counts from the moment at which the last partition has left.
    this.#trialAtMs = nowMs + this.#delayMs;
    // A running hook can't be cancelled, and may still write. Fencing takes its partitions away as a failover does.
    if (hangs && assignments.every((one) => one.incoming !== "" && (!hasData || hasReplica(one))))
      void membership.isolate();
  }

  /** A trial whose hook hangs blocks its partition for long, so it is repeated rarely. */
  #giveUp(hangs: boolean): void {
    this.#delayMs = hangs ? trialDelayMsMax : trialDelayMs(this.#trials++);
    this.#options.log.error(
      { event: "load-abandoned" },
      "onOwn has never succeeded in this process, which leaves its partitions to other members and isn't ready",
    );
    this.#announce([]);
  }

  /** Asks for a partition that its owner has loaded. If there is none, the fault isn't only this member's. */
  async #beginTrial(): Promise<void> {
    const { hooks, ring, runtime } = this.#options;
    if (!hooks.isIdle) return;
    this.#trialAtMs = runtime.monotonicMs() + this.#delayMs;
    const answers = await ring.broadcast(method).catch(() => []);
    const unloaded = new Set(answers.flatMap((answer) => (answer.ok ? answer.payload : [])));
    const partition = [...this.#tried].find((one) => !unloaded.has(one));
    if (partition !== undefined && !this.#hasLoaded && ring.state === "open") this.#announce([partition]);
  }

  #announce(loadsOnly: readonly number[] | undefined): void {
    const { loadsOnly: _, ...about } = aboutOf(this.#options.membership.self);
    this.#options.announce({ ...about, ...(loadsOnly && { loadsOnly }) });
  }
}

/**
 * Runs the hooks of applications that keep their state in a database, and checks their order and tokens. The hooks are slow,
 * and fail on demand. The database accepts a write only under the latest token that `onOwn` has written.
 */
import { sleep } from "../../../src/base/runtime.ts";
import { clockDriftMax } from "../../../src/ring/membership/clocks.ts";
import type {
  HookName,
  OwnershipChange,
  OwnReason,
  ReleaseReason,
} from "../../../src/ring/ownership/hook-types.ts";
import type { Ring } from "../../../src/ring/ring.ts";
import type { SimNode, Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

/** Longer than the timeout of a hook. */
const hangMs = 33_000;

/** What the current round of the simulation does, and therefore permits. */
export interface Conditions {
  /** Calls may fail. Otherwise members only join and close, and one always remains. */
  mayFail: boolean;
  /** A node crashes, pauses or is cut off, so partitions may be taken from their owners. */
  isDisrupted: boolean;
  /** A `close()` has timed out, so its node may leave with unsaved state. */
  hasOverdueClose: boolean;
  hookFailureChance: number;
  hookHangChance: number;
  handlerHangChance: number;
}

/** A partition's state in one process, from the start of `onOwn` to the end of a successful `onRelease`. */
export interface Holding {
  readonly token: string;
  phase: "loading" | "loaded" | "releasing";
  /** The application knows that it is no longer the owner, or has ended. */
  isLost: boolean;
  /** It was lost in a disruption, which excuses the loss of unsaved changes. */
  isDisrupted?: boolean;
  /** It was never served, because its node fenced itself while its first `onOwn` hung. */
  isAbandoned?: boolean;
}

export interface Instance {
  readonly id: string;
  readonly process: SimNode;
  /** By partition. */
  readonly holdings: Map<number, Holding>;
  state: "starting" | "up" | "closing" | "gone";
  /** An `onOwn` has succeeded in time. */
  hasLoaded?: boolean;
  /** This hook always fails, at any of its steps. */
  brokenHook?: HookName | undefined;
  /** Until then, on the simulation's clock, the database doesn't answer this instance. */
  cutOffUntilMs?: number;
  /** `close()` has stopped waiting for the hooks. */
  isOverdue?: boolean;
  /** It has crashed, or `close()` has rejected. */
  hasFailed?: boolean;
}

type Context<Reason> = OwnershipChange<Reason> & { readonly ring: Ring };

export class StateHooks {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #conditions: Conditions;
  readonly #violation: (what: string) => void;
  /** The database's tokens, by partition, and who wrote them. */
  readonly #claims = new Map<number, { token: string; by: Instance }>();

  constructor(sim: Simulation, conditions: Conditions, violation: (what: string) => void) {
    this.#sim = sim;
    this.#random = sim.random.fork();
    this.#conditions = conditions;
    this.#violation = violation;
  }

  /** Whether the instance has the partition's state, and no other has loaded it since. */
  mayServe(instance: Instance, partition: number): boolean {
    return (
      instance.holdings.get(partition)?.phase === "loaded" && this.#claims.get(partition)?.by === instance
    );
  }

  /** `onOwn`: writes the tokens, and then calls `load`. */
  async own(
    instance: Instance,
    partitions: number[],
    context: Context<OwnReason>,
    load: () => unknown,
  ): Promise<void> {
    const { holdings } = instance;
    const startedAtMs = this.#sim.nowMs;
    for (const partition of partitions) {
      const token = context.token(partition);
      this.#checkOwn(instance, partition, token, context.ring);
      holdings.set(partition, { token, phase: "loading", isLost: false });
    }
    try {
      await this.#run(instance, "onOwn", partitions, context, () => {
        for (const partition of partitions) this.#claim(instance, partition, context.token(partition));
        return load();
      });
    } catch (error) {
      for (const partition of partitions) holdings.delete(partition);
      throw error;
    }
    // The process's clock may run faster than the simulation's.
    const hasHung = this.#sim.nowMs - startedAtMs >= hangMs / (1 + clockDriftMax);
    const isAbandoned =
      hasHung && !instance.hasLoaded && partitions.every((one) => context.signalFor(one).aborted);
    instance.hasLoaded ||= !isAbandoned;
    for (const partition of partitions)
      Object.assign(
        holdings.get(partition)!,
        { phase: "loaded" },
        isAbandoned && { isAbandoned, isLost: true },
      );
  }

  /** `onRelease`: calls `save`, which must write a partition only if the database `accepts` its token in that tick. */
  async release(
    instance: Instance,
    partitions: number[],
    context: Context<ReleaseReason>,
    save: (accepts: (partition: number) => boolean) => unknown,
  ): Promise<void> {
    const { holdings, id } = instance;
    const unloaded = partitions.find((one) => holdings.get(one)?.phase !== "loaded");
    if (unloaded !== undefined)
      return this.#violation(`hooks: ${id} releases ${unloaded}, which isn't loaded`);
    const lose = (partition: number): void => {
      const holding = holdings.get(partition)!;
      holding.isLost = true;
      holding.isDisrupted ||= this.#conditions.isDisrupted;
      if (!holding.isAbandoned && !this.#mayLose(instance))
        this.#violation(`hooks: ${id} has lost ${partition} without a fault`);
    };
    const accepts = (partition: number): boolean => {
      const { token, by } = this.#claims.get(partition)!;
      if (context.token(partition) < token) lose(partition);
      else if (by !== instance) this.#violation(`tokens: a stale save of ${partition} by ${id} has landed`);
      return context.token(partition) >= token;
    };
    for (const partition of partitions) {
      if (context.reason === "lost") lose(partition);
      else if (!this.mayServe(instance, partition))
        this.#violation(`hooks: ${id} releases ${partition} as "${context.reason}" after a takeover`);
      holdings.get(partition)!.phase = "releasing";
    }
    try {
      await this.#run(instance, "onRelease", partitions, context, () => save(accepts));
    } catch (error) {
      for (const partition of partitions) holdings.get(partition)!.phase = "loaded";
      throw error;
    }
    for (const partition of partitions) holdings.delete(partition);
  }

  /** One round trip to the database, which may be slow or fail. */
  async query(instance: Instance, hook: HookName): Promise<void> {
    const random = this.#random;
    const { hookFailureChance, hookHangChance } = this.#conditions;
    const delayMs = random.chance(hookHangChance) ? hangMs : random.between(0, random.pick([1, 1, 20, 150]));
    const { runtime } = instance.process;
    await sleep(runtime, delayMs);
    while (this.#sim.nowMs < (instance.cutOffUntilMs ?? 0)) await sleep(runtime, 200);
    if (random.chance(instance.brokenHook === hook ? 0.5 : hookFailureChance))
      throw new Error("the database has failed");
  }

  async #run(
    instance: Instance,
    name: HookName,
    partitions: number[],
    { reason, signal }: Context<string>,
    work: () => unknown,
  ): Promise<void> {
    this.#sim.trace(instance.id, `${name} ${partitions} (${reason})`);
    await this.query(instance, name);
    await work();
    await this.query(instance, name);
    if (instance.brokenHook === name) throw new Error("the hook is broken");
    if (this.#random.chance(0.5)) signal.throwIfAborted();
    this.#sim.trace(instance.id, `${name} ${partitions} has succeeded`);
  }

  #checkOwn(instance: Instance, partition: number, token: string, ring: Ring): void {
    const { id } = instance;
    const own = instance.holdings.get(partition);
    if (own !== undefined && (own.phase !== "loaded" || !own.isLost || own.token >= token))
      this.#violation(`hooks: ${id} loads ${partition} over state that is ${own.phase}`);
    const claim = this.#claims.get(partition);
    if (claim === undefined || claim.by === instance) return;
    // A node without a lease may not know yet that it has been replaced.
    if (token === claim.token || (token < claim.token && ring.isLeased))
      this.#violation(
        `tokens: ${id} owns ${partition} with ${token}, after ${claim.by.id} with ${claim.token}`,
      );
    const other = claim.by.holdings.get(partition);
    if (other !== undefined && other.phase !== "loading" && !other.isLost && !this.#mayLose(claim.by))
      this.#violation(`hooks: ${id} loads ${partition} before ${claim.by.id} has released it`);
  }

  #claim(by: Instance, partition: number, token: string): void {
    if (token < (this.#claims.get(partition)?.token ?? "")) throw new Error("the token is outdated");
    this.#claims.set(partition, { token, by });
  }

  #mayLose({ isOverdue }: Instance): boolean {
    return this.#conditions.isDisrupted || isOverdue === true;
  }
}

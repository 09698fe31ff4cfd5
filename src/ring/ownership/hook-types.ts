/** What an application's ownership hooks are given. */

export type HookName = "onOwn" | "onRelease";

/**
 * - `empty`: no earlier owner has passed the partition on.
 * - `handover`: its previous owner has given it up, after its `onRelease`.
 * - `failover`: its previous owner has died, or has stopped with its `data` folder.
 * - `resumed`: this node had it before a cancelled move, a restart from disk or a pause.
 */
export type OwnReason = "empty" | "handover" | "failover" | "resumed";

/**
 * - `handover`: another member is about to own the partition.
 * - `closing`: this node is stopping without handing it over.
 * - `lost`: another member may already own it, and have newer state.
 */
export type ReleaseReason = "handover" | "closing" | "lost";

export const hookFailurePolicies = ["continue", "retry"] as const;
/**
 * `continue`: a hook that throws counts as finished. `retry`: a failed `onOwn` leaves its partitions unserved and is
 * repeated, and a failed `onRelease` cancels the move.
 */
export type WhenHookFails = (typeof hookFailurePolicies)[number];

export interface OwnershipChange<Reason> {
  /** Why the hook is called. It holds for all of the call's partitions. */
  readonly reason: Reason;
  /** A 25-digit fencing token for one of the call's partitions. It rises with each change of owner. */
  readonly token: (partition: number) => string;
  /** Aborts while this hook runs: when a partition is lost, or after 30 s with `"retry"`. A hook that gives up must throw. */
  readonly signal: AbortSignal;
  /** The signal for a partition's timers and pollers. It aborts once the partition is released or lost, or if its `onOwn` fails. */
  readonly signalFor: (partition: number) => AbortSignal;
}

/** `More` is what a higher layer adds to the context. */
export type Hook<Reason, More = unknown> = (
  partitions: number[],
  context: OwnershipChange<Reason> & More,
) => unknown;

/** A hook that ignores its context. */
export type PartitionsHook = (partitions: number[]) => void | Promise<void>;

export interface HookSettings<More> {
  readonly onOwn?: Hook<OwnReason, More> | undefined;
  readonly onRelease?: Hook<ReleaseReason, More> | undefined;
  /** Default: `retry`. */
  readonly whenHookFails?: WhenHookFails | undefined;
}

/** Adapts both hooks to the context of a lower layer. `wrap` must pass the reason on. */
export function wrapHooks<Given, Lower>(
  { onOwn, onRelease, whenHookFails }: HookSettings<Given>,
  wrap: (hook: Hook<string, Given>) => Hook<string, Lower>,
): HookSettings<Lower> {
  const wrapped = (hook: Hook<never, Given> | undefined): Hook<string, Lower> | undefined =>
    hook && wrap(hook as Hook<string, Given>);
  return { onOwn: wrapped(onOwn), onRelease: wrapped(onRelease), whenHookFails };
}

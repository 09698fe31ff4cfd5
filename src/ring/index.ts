/**
 * The ring without the cache: partitions owned by the members of a cluster, hooks for ownership changes, and
 * calls to a key's owner.
 */

import { RingcacheError } from "../base/errors.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { keptAlive, systemRuntime } from "../base/runtime.ts";
import { described, isPlainObject, refuseExtra, requireFunction } from "../config/options.ts";
import type { Handlers, RingWithHandlers } from "./handler-types.ts";
import { startMembership } from "./join.ts";
import { checkedHooks, type MemberOptions, memberOptionNames, memberOptionsOf } from "./member-options.ts";
import { startWithFreeId } from "./node-id.ts";
import type { Hook, OwnReason, ReleaseReason, WhenHookFails } from "./ownership/hook-types.ts";
import { keyBytesOf, type RingKey } from "./partition-map/keys.ts";
import { slotOf as slotOfBytes } from "./partition-map/slots.ts";
import { Ring } from "./ring.ts";
import { methodSizeOf } from "./rpc/rpc.ts";

export { type ErrorCode, errorTable, type Outcome, RingcacheError } from "../base/errors.ts";
export type { BindOptions } from "../process/process-binding.ts";
export type { HandlerContext, Handlers, RingWithHandlers } from "./handler-types.ts";
export { Embedded, type MemberOptions } from "./member-options.ts";
export type { Hook, OwnReason, PartitionsHook, ReleaseReason } from "./ownership/hook-types.ts";
export type { Member } from "./partition-map/partition-map.ts";
export type { Row, Table } from "./partition-map/released-map.ts";
export { partitionOf } from "./partition-map/slots.ts";
export type { Ring } from "./ring.ts";
export type { RingEvents, RingStats } from "./ring-options.ts";
export type { CallOptions } from "./rpc/call-options.ts";
export type { BroadcastResult } from "./rpc/calls.ts";
export type { CallContext, Handler } from "./rpc/handlers.ts";

export interface JoinRingOptions<H extends Handlers = Handlers> extends MemberOptions {
  /** Loads the state of partitions that this process now owns. They are served once it has finished. */
  readonly onOwn?: Hook<OwnReason, { readonly ring: Ring }>;
  /**
   * Saves the state of partitions that this process gives up, after their running handlers have ended. The new owner's
   * `onOwn` starts after it has finished, unless its `reason` is `lost`.
   */
  readonly onRelease?: Hook<ReleaseReason, { readonly ring: Ring }>;
  /**
   * With `"retry"` (the default), a failed `onOwn` is repeated and a failed `onRelease` cancels the move. With `"continue"`, a
   * hook that throws counts as finished.
   */
  readonly whenHookFails?: WhenHookFails;
  /** The methods of `callOwner`, which are served from the moment of the join. They run one at a time per key. */
  readonly handlers?: H;
}

/**
 * Joins; resolves when this process is a member. `close` hands every partition over first. Throws OPTION_INVALID,
 * COORDINATION_UNAVAILABLE, COORDINATION_REFUSED, NODE_ID_IN_USE, PARTITIONS_MISMATCH, PORT_UNUSABLE, and
 * DEADLINE_EXCEEDED if it isn't a member after `startTimeoutMs`.
 */
export function joinRing<H extends Handlers>(
  options: JoinRingOptions<H> & { readonly handlers: H },
): Promise<RingWithHandlers<H>>;
export function joinRing(options?: JoinRingOptions): Promise<Ring>;
export async function joinRing(options: JoinRingOptions = {}, ...extra: unknown[]): Promise<Ring> {
  refuseExtra(extra, "joinRing");
  return await keptAlive(
    systemRuntime,
    inNeutralContext(() => openRing(options)),
  );
}

/**
 * The Redis Cluster slot of a key, 0 to 16383, or of its bytes `[from, to)`. If there is text between the first `{` and the
 * next `}`, only that hash tag is hashed.
 */
export function slotOf(key: RingKey, from?: number, to?: number): number {
  return slotOfBytes(keyBytesOf(key), from, to);
}

async function openRing(given: JoinRingOptions): Promise<Ring> {
  const options = checkedHooks(memberOptionsOf(given, [...memberOptionNames, "handlers"], "joinRing"));
  if (options.handlers !== undefined) checkHandlers(options.handlers);
  const ring = await startWithFreeId(options, startRing);
  ring.saveBeforeExit();
  return ring;
}

function checkHandlers(handlers: Handlers): void {
  // The methods of a class instance aren't its own properties, so none would be served.
  if (!isPlainObject(handlers)) {
    const message = `handlers must be a plain object such as { add(by) {} }, not ${described(handlers)}`;
    throw new RingcacheError("OPTION_INVALID", message);
  }
  for (const [method, handler] of Object.entries(handlers)) {
    methodSizeOf(method);
    requireFunction(handler, `handlers.${method}`);
  }
}

function startRing(options: JoinRingOptions): Promise<Ring> {
  const { onOwn, onRelease, whenHookFails, handlers } = options;
  return startMembership(options, (membership) =>
    Ring.join({
      ...membership,
      about: { ...membership.about, hasHandlers: handlers !== undefined },
      onOwn,
      onRelease,
      whenHookFails,
      handlers,
      closed: membership.release,
    }),
  );
}

/** Builds the write records that an owner sends to its followers. */

import { type Effect, encodeEffects } from "../../../engine/keyspace/effects.ts";
import { noBytes } from "../../../engine/keyspace/limits.ts";
import { Key, spanOf } from "../../../storage/span.ts";
import type { WriteAnswer } from "../../protocol/wire.ts";
import { atomicBatchKind, type Cause, type DedupRecord, type OneWrite } from "../../protocol/write-wire.ts";
import type { Follower } from "./follower.ts";
import { ReplicaStream } from "./replica-stream.ts";

/** `written` is the result of the request that `dedupRecord` identifies. For the other parameters, see `OneWrite`. */
export function oneWrite(
  effects: readonly Effect[],
  dedupRecord: DedupRecord | undefined,
  written: WriteAnswer | undefined,
  completes: boolean,
  cause: Cause | undefined,
  visibleAt: ReplicaStream | undefined,
  commitsLater: boolean,
): OneWrite {
  const first = effects[0]!;
  const hasBytes = typeof written === "object";
  // A replica assumes the result `true` if a write carries no result bytes, so `false` can't be replicated.
  const isKept = hasBytes || written === true;
  const isSingle = effects.length === 1 && !hasBytes;
  return {
    kind: isSingle ? first.kind : atomicBatchKind,
    key: first.key,
    value: isSingle ? first.value : spanOf(encodeEffects(hasBytes ? written : noBytes, effects)),
    expiresAtMs: isSingle ? first.expiresAtMs : 0,
    completes: completes && isKept,
    dedupRecord: isKept ? dedupRecord : undefined,
    cause,
    effects,
    visibleAt,
    commitsLater,
  };
}

/** A write that changes no entry, and only carries a request's result. */
export function resultOnly(dedupRecord: DedupRecord, written: WriteAnswer): OneWrite {
  const value = spanOf(encodeEffects(written as Buffer, []));
  return {
    kind: atomicBatchKind,
    key: new Key(),
    value,
    expiresAtMs: 0,
    completes: false,
    dedupRecord,
    cause: undefined,
    effects: [],
  };
}

/** The only required follower, if it is a replica that the map lists. In that case no other node could be promoted. */
export function onlyReplica(followers: readonly Follower[]): ReplicaStream | undefined {
  let only: Follower | undefined;
  for (const follower of followers) {
    if (!follower.required) continue;
    if (only !== undefined) return undefined;
    only = follower;
  }
  return only instanceof ReplicaStream && only.role === "assigned" ? only : undefined;
}

/** What an owner tells its followers of a change. */
import { spanOf } from "../../storage/span.ts";
import { type Effect, encodeEffects } from "../keyspace/effects.ts";
import { noBytes } from "../keyspace/limits.ts";
import type { WriteAnswer } from "../protocol/wire.ts";
import { type Cause, type DedupRecord, type OneWrite, runKind } from "../protocol/write-wire.ts";
import type { Follower } from "./follower.ts";
import { ReplicaStream } from "./replica-stream.ts";

/** `written`: what the request that `receipt` is of was answered; `completes`: see `Write`. */
export function oneWrite(
  effects: readonly Effect[],
  receipt: DedupRecord | undefined,
  written: WriteAnswer | undefined,
  completes: boolean,
  cause: Cause | undefined,
): OneWrite {
  const first = effects[0]!;
  const hasBytes = typeof written === "object";
  // A backup takes an answer without bytes for "yes".
  const isKept = hasBytes || written === true;
  const isSingle = effects.length === 1 && !hasBytes;
  return {
    kind: isSingle ? first.kind : runKind,
    key: first.key,
    value: isSingle ? first.value : spanOf(encodeEffects(hasBytes ? written : noBytes, effects)),
    expiresAtMs: isSingle ? first.expiresAtMs : 0,
    completes: completes && isKept,
    receipt: isKept ? receipt : undefined,
    cause,
    effects,
  };
}

/** Whether this incarnation holds the only copy that a write waits for, and the table says so: nobody else could be promoted. */
export function isOnlyBackup(followers: readonly Follower[], incarnation: string): boolean {
  let only: Follower | undefined;
  for (const follower of followers) {
    if (!follower.required) continue;
    if (only !== undefined) return false;
    only = follower;
  }
  return only instanceof ReplicaStream && only.named && only.to.incarnation === incarnation;
}

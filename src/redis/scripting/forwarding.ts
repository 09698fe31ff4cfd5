/**
 * Sends a long script to the owner of its keys, where its commands need no round trips.
 *
 * A script that may have written can't be repeated if the owner fails. So it is first sent as a probe, which stops before
 * its first write. A script that only reads ends there, and runs at the client's node instead if the probe fails.
 */
import { RingcacheError } from "../../base/errors.ts";
import { hasLevel11 } from "../../config/release.ts";
import { featureLevelOf, memberOf } from "../../ring/partition-map/partition-map.ts";
import { everybody } from "../../users/user.ts";
import type { Call } from "../execution/call.ts";
import { type Evaluation, writeScriptReply } from "./evaluation.ts";
import { encodeForwarded, forwardMethod } from "./forwarded-wire.ts";

const forwardedBytesMax = 16 * 1024 * 1024;
/** The owner enforces the script's timeout, and a call to a node that has failed ends with its link. */
const callTimeoutMs = 3_600_000;

/** The node that owns the script's first key, if it is another one and can run the script for this client. */
export function forwardingTarget(call: Call, { keys, args }: Evaluation): string | undefined {
  const { ring } = call.context;
  // A transaction's locks, tracked keys and redirects belong to the client's connection.
  if (call.attempt !== undefined || call.session.tracking !== undefined || call.isClusterAware)
    return undefined;
  if (ring === undefined) return undefined;
  // An owner of 0.10.0 would let the script's FLUSHDB remove the library's entries.
  if (call.session.sparesLibrary && !hasLevel11(featureLevelOf(ring.map))) return undefined;
  if ([...keys, ...args].reduce((sum, { length }) => sum + 4 + length, 0) > forwardedBytesMax)
    return undefined;
  const owner = memberOf(ring.map, ring.nodeForPartition(ring.partitionFor(keys[0]!)));
  return owner?.dead === "" && owner.id !== ring.nodeId ? owner.id : undefined;
}

/** Ends the call and resolves with true, unless the script has had no effect and must run at this node. */
export async function forward(call: Call, evaluation: Evaluation, owner: string): Promise<boolean> {
  const { context, session, database } = call;
  const { name, rights } = session.user!;
  const client = {
    database,
    protocol: call.out.protocol,
    address: session.socket.remoteAddress,
    user: session.user === everybody ? undefined : { name, rights },
    sparesLibrary: session.sparesLibrary || undefined,
  };
  const send = (isProbe: boolean): Promise<Buffer | undefined> =>
    context.ring!.call(owner, forwardMethod, encodeForwarded({ client, evaluation, isProbe }), callTimeoutMs);
  let mayHaveWritten = false;
  let reply: Buffer | undefined;
  try {
    reply = await send(true);
    mayHaveWritten = true;
    reply ??= await send(false);
  } catch (error) {
    if (!(error instanceof RingcacheError)) throw error;
    if (!mayHaveWritten || error.outcome === "none") return false;
    const message = `${owner} failed while it ran the script; the command may be partly applied`;
    call.fail(new RingcacheError("LINK_LOST", message, { outcome: "unknown", cause: error }));
    return true;
  }
  if (reply === undefined) return false;
  writeScriptReply(call.out, reply);
  call.end();
  return true;
}

/**
 * The record that a node leaves in the ring bucket when the store lacks the current partition map of its
 * cluster. It shows `ringcache recover --cluster` that the cluster id belongs to this `--platform`.
 */
import { type Bucket, quietPrefix } from "../../coordination/coordination.ts";

export interface Claim {
  /** Members that were seen running on another store, and whose disks are therefore ahead. */
  readonly awaited: readonly string[];
}

/** Reads a cluster's claim, if it has one. Rejects with the errors of the store. */
export async function readClaim(bucket: Bucket, cluster: string): Promise<Claim | undefined> {
  const entry = await bucket.get(keyOf(cluster));
  return entry && decode(entry.value);
}

/**
 * Adds `awaited` to the stored claim and returns the result. Tries one compare-and-set, which another node may win.
 * Rejects with the errors of the store.
 */
export async function addClaim(
  bucket: Bucket,
  cluster: string,
  awaited: Iterable<string> = [],
): Promise<Claim> {
  const key = keyOf(cluster);
  const before = await bucket.get(key);
  const known = before === undefined ? [] : decode(before.value).awaited;
  const claim = { awaited: [...new Set([...known, ...awaited])] };
  const value = Buffer.from(JSON.stringify(claim));
  if (before === undefined) await bucket.create(key, value);
  else if (claim.awaited.length > known.length) await bucket.update(key, value, before.revision);
  return claim;
}

function keyOf(cluster: string): string {
  return `${quietPrefix}claim-${cluster}`;
}

function decode(value: Uint8Array): Claim {
  try {
    const { awaited } = JSON.parse(Buffer.from(value).toString("utf8")) as Claim;
    return { awaited: awaited.filter((id) => typeof id === "string") };
  } catch {
    return { awaited: [] };
  }
}

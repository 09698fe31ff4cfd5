/**
 * Whether a node may join, given what its data folder and the coordination store say. Pure; `docs/reference/data-folders.md` lists
 * the cases.
 */
import type { SavedState } from "../partition-map/disks.ts";
import {
  type Assignment,
  aboutOf,
  holds,
  isDifferentCluster,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import type { RecoveryRequest } from "../partition-map/recovery-request.ts";

export interface StartFacts {
  readonly node: string;
  /** The state saved in the node's data folder; undefined if it has no folder. */
  readonly saved: SavedState | undefined;
  /** The partition map in the coordination store, if there is one. */
  readonly map: PartitionMap | undefined;
  readonly request: RecoveryRequest | undefined;
  /** The node has waited long enough for a conflict to resolve itself. */
  readonly hasWaited: boolean;
}

export type Conflict = "other-cluster" | "nats-older" | "folder-older";

export type StartDecision =
  /** `restore`: join, and write the folder's map back to the coordination store. */
  | { readonly action: "join" | "restore" }
  | { readonly action: "wait"; readonly reason: Conflict | "recovery-pending" }
  | { readonly action: "refuse"; readonly reason: Conflict };

export function decideStart({ node, saved, map, request, hasWaited }: StartFacts): StartDecision {
  const own = saved?.map;
  if (map === undefined) {
    if (request !== undefined && request.cluster !== own?.history?.id)
      return { action: "wait", reason: "recovery-pending" };
    return { action: own === undefined ? "join" : "restore" };
  }
  if (saved === undefined || own === undefined) return { action: "join" };
  if (isDifferentCluster(map.history, own.history)) {
    return request?.replaces === own.history?.id
      ? { action: "join" }
      : { action: "refuse", reason: "other-cluster" };
  }
  const action = hasWaited ? "refuse" : "wait";
  // Wait before refusing, because the map may have been read from a lagging replica of the store.
  if (map.epoch < own.epoch) return { action, reason: "nats-older" };
  const member = memberOf(map, node);
  const boot = member && aboutOf(member).disk;
  const isOlder = boot !== undefined && !saved.boots.includes(boot);
  // Joining would tell the cluster that the newer disk is gone. That is harmless once other nodes have taken
  // over, or an operator's recovery has given that disk up.
  const dependsOnIt = (assignment: Assignment): boolean =>
    holds(assignment, node) && assignment.ownershipEpoch > (request?.epoch ?? 0);
  if (isOlder && map.assignments.some(dependsOnIt)) return { action, reason: "folder-older" };
  return { action: "join" };
}

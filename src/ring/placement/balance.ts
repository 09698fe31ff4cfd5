/**
 * Chooses each partition's owner so that every member gets its share (`shares.ts`). It minimizes the number
 * of moves first, and then the amount of data to transfer.
 */
import type { Member } from "../partition-map/partition-map.ts";
import { giveAlongChains } from "./handover-chains.ts";
import { ownerShares } from "./shares.ts";

/** The member index that means "none". */
export const noMember = -1;

/** The planner's working state: the live members and, per partition, the indexes of the members assigned to it. */
export interface Layout {
  readonly members: readonly Member[];
  /** The current owner; `noMember` if the partition must restart empty. */
  readonly owner: Int32Array;
  /** The planned owner, never a leaving member; `noMember` while undecided. */
  readonly target: Int32Array;
  /** The replicas, which could take over without a data transfer. */
  readonly replicas: (readonly number[])[];
  /** 1 for each partition that waits for its holders, and so doesn't count towards any member's share. */
  readonly excluded: Uint8Array;
}

/**
 * Gives every partition that isn't `excluded` a target, unless all members are leaving. Counted by target, the
 * staying members then have their shares. As few partitions as possible change their existing target or
 * owner, unless `holders` are given: then further handovers between those are preferred to a transfer.
 */
export function balance(
  layout: Layout,
  replicaCount: number,
  holders?: readonly (readonly number[])[],
): void {
  const surplus = surplusOf(layout, replicaCount);
  if (surplus === undefined) return;
  cancelMoves(layout, surplus);
  for (const moving of [true, false]) giveToReplicas(layout, surplus, moving);
  if (holders !== undefined) giveAlongChains(layout.target, holders, surplus);
  for (const moving of [true, false]) releaseSurplus(layout, surplus, moving);
  assign(layout, surplus);
}

/**
 * Per member, the number of partitions that target it minus its share; undefined if no member stays. When
 * members tie for an extra partition, one that already has it wins, because any other choice costs a move.
 */
function surplusOf(
  { members, owner, target, excluded }: Layout,
  replicaCount: number,
): Int32Array | undefined {
  if (members.every(({ leaving }) => leaving)) return undefined;
  const count = new Int32Array(members.length);
  const owned = new Int32Array(members.length);
  let size = 0;
  target.forEach((i, partition) => {
    if (excluded[partition] === 1) return;
    size++;
    if (i === noMember) return;
    count[i]!++;
    if (owner[partition] === i) owned[i]!++;
  });
  const shares = ownerShares(members, size, replicaCount, (i, share) => {
    if (count[i]! <= share) return 0;
    // Giving up a partition is cheaper for a member that hasn't received its data yet.
    return owned[i]! > share ? 2 : 1;
  });
  return count.map((owned, i) => owned - shares[i]!);
}

function isMoving({ owner, target }: Layout, partition: number): boolean {
  return target[partition] !== owner[partition];
}

/** Cancels moves from an owner below its share to a member above its share, which saves a transfer. */
function cancelMoves(layout: Layout, surplus: Int32Array): void {
  const { owner, target } = layout;
  for (let partition = 0; partition < target.length; partition++) {
    const from = target[partition]!;
    const back = owner[partition]!;
    if (from === noMember || !isMoving(layout, partition) || surplus[from]! <= 0) continue;
    if (surplus[back]! >= 0) continue;
    target[partition] = back;
    surplus[from]!--;
    surplus[back]!++;
  }
}

/** Gives surplus partitions to replicas that are below their share, which needs a handover but no transfer. */
function giveToReplicas(layout: Layout, surplus: Int32Array, moving: boolean): void {
  const { target, replicas } = layout;
  // Iterate from the end, so that a member's remaining partitions tend to form one range of slots.
  for (let partition = target.length - 1; partition >= 0; partition--) {
    const from = target[partition]!;
    if (from === noMember || surplus[from]! <= 0 || isMoving(layout, partition) !== moving) continue;
    const to = replicaFurthestBelowShare(replicas[partition]!, surplus);
    if (to === noMember) continue;
    target[partition] = to;
    surplus[from]!--;
    surplus[to]!++;
  }
}

/** Clears the targets of the remaining surplus, for {@link assign} to distribute. */
function releaseSurplus(layout: Layout, surplus: Int32Array, moving: boolean): void {
  const { target } = layout;
  for (let partition = target.length - 1; partition >= 0; partition--) {
    const from = target[partition]!;
    if (from === noMember || surplus[from]! <= 0 || isMoving(layout, partition) !== moving) continue;
    // The owner, unless it is `from`, has its share. Otherwise the move would have been cancelled above.
    target[partition] = noMember;
    surplus[from]!--;
  }
}

/** Assigns the partitions without a target, preferring replicas. Their number equals the members' total deficit. */
function assign({ target, replicas, excluded }: Layout, surplus: Int32Array): void {
  for (let partition = 0; partition < target.length; partition++) {
    if (target[partition] !== noMember || excluded[partition] === 1) continue;
    const to = replicaFurthestBelowShare(replicas[partition]!, surplus);
    if (to === noMember) continue;
    target[partition] = to;
    surplus[to]!++;
  }
  let to = 0;
  for (let partition = 0; partition < target.length; partition++) {
    if (target[partition] !== noMember || excluded[partition] === 1) continue;
    while (surplus[to]! >= 0) to++;
    target[partition] = to;
    surplus[to]!++;
  }
}

/** The replica that is furthest below its share. A leaving member's surplus is 0, so it is never chosen. */
function replicaFurthestBelowShare(replicas: readonly number[], surplus: Int32Array): number {
  let best = noMember;
  for (const i of replicas) if (surplus[i]! < (best === noMember ? 0 : surplus[best]!)) best = i;
  return best;
}

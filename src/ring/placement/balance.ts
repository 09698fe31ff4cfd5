/**
 * Chooses each partition's owner so that every member gets its share (`shares.ts`). It minimizes the number
 * of moves first, and then the amount of data to transfer.
 */
import type { Member } from "../partition-map/partition-map.ts";
import { ownerShares } from "./shares.ts";

/** The member index that means "none". */
export const nobody = -1;

/**
 * The planner's working state: the live members and, per partition, the indexes of the members assigned to
 * it.
 */
export interface Seats {
  readonly members: readonly Member[];
  /** The current owner; `nobody` if the partition must restart empty. */
  readonly owner: Int32Array;
  /** The planned owner, never a leaving member; `nobody` while undecided. */
  readonly target: Int32Array;
  /** The replicas, which could take over without a data transfer. */
  readonly replicas: (readonly number[])[];
  /** Partitions that are blocked on something else, and don't count towards any member's share. */
  readonly apart: Uint8Array;
}

/**
 * Gives every partition that isn't `apart` a target, unless all members are leaving. Counted by target, the
 * staying members then have their shares. As few partitions as possible change their existing target or
 * owner.
 */
export function balance(seats: Seats, replicaCount: number): void {
  const surplus = surplusOf(seats, replicaCount);
  if (surplus === undefined) return;
  takeBack(seats, surplus);
  for (const underWay of [true, false]) giveToReplicas(seats, surplus, underWay);
  for (const underWay of [true, false]) giveUp(seats, surplus, underWay);
  assign(seats, surplus);
}

/**
 * Per member, the number of partitions that target it minus its share; undefined if no member stays. When
 * members tie for an extra partition, one that already has it wins, because any other choice costs a move.
 */
function surplusOf({ members, owner, target, apart }: Seats, replicaCount: number): Int32Array | undefined {
  if (members.every(({ leaving }) => leaving)) return undefined;
  const count = new Int32Array(members.length);
  const owned = new Int32Array(members.length);
  let size = 0;
  target.forEach((i, partition) => {
    if (apart[partition] === 1) return;
    size++;
    if (i === nobody) return;
    count[i]!++;
    if (owner[partition] === i) owned[i]!++;
  });
  const shares = ownerShares(members, size, replicaCount, (i, share) => {
    if (count[i]! <= share) return 0;
    // Giving up a partition is cheaper for a member that hasn't received its data yet.
    return owned[i]! > share ? 2 : 1;
  });
  return count.map((rows, i) => rows - shares[i]!);
}

function isUnderWay({ owner, target }: Seats, partition: number): boolean {
  return target[partition] !== owner[partition];
}

/** First cancels moves from an owner below its share to a member above its share, which saves a transfer. */
function takeBack(seats: Seats, surplus: Int32Array): void {
  const { owner, target } = seats;
  for (let partition = 0; partition < target.length; partition++) {
    const from = target[partition]!;
    const back = owner[partition]!;
    if (from === nobody || !isUnderWay(seats, partition) || surplus[from]! <= 0) continue;
    if (surplus[back]! >= 0) continue;
    target[partition] = back;
    surplus[from]!--;
    surplus[back]!++;
  }
}

/**
 * Next, gives surplus partitions to replicas that are below their share, which needs a handover but no
 * transfer.
 */
function giveToReplicas(seats: Seats, surplus: Int32Array, underWay: boolean): void {
  const { target, replicas } = seats;
  // Iterate from the end, so that a member's remaining partitions tend to form one range of slots.
  for (let partition = target.length - 1; partition >= 0; partition--) {
    const from = target[partition]!;
    if (from === nobody || surplus[from]! <= 0 || isUnderWay(seats, partition) !== underWay) continue;
    const to = replicaThatLacks(replicas[partition]!, surplus);
    if (to === nobody) continue;
    target[partition] = to;
    surplus[from]!--;
    surplus[to]!++;
  }
}

/** Clears the targets of the remaining surplus, for {@link assign} to distribute. */
function giveUp(seats: Seats, surplus: Int32Array, underWay: boolean): void {
  const { target } = seats;
  for (let partition = target.length - 1; partition >= 0; partition--) {
    const from = target[partition]!;
    if (from === nobody || surplus[from]! <= 0 || isUnderWay(seats, partition) !== underWay) continue;
    // The owner, unless it is `from`, has its share. Otherwise the move would have been cancelled above.
    target[partition] = nobody;
    surplus[from]!--;
  }
}

/**
 * Assigns the partitions without a target, preferring replicas. Their number equals the members' total
 * deficit.
 */
function assign({ target, replicas, apart }: Seats, surplus: Int32Array): void {
  for (let partition = 0; partition < target.length; partition++) {
    if (target[partition] !== nobody || apart[partition] === 1) continue;
    const to = replicaThatLacks(replicas[partition]!, surplus);
    if (to === nobody) continue;
    target[partition] = to;
    surplus[to]!++;
  }
  let to = 0;
  for (let partition = 0; partition < target.length; partition++) {
    if (target[partition] !== nobody || apart[partition] === 1) continue;
    while (surplus[to]! >= 0) to++;
    target[partition] = to;
    surplus[to]!++;
  }
}

/** The replica that is furthest below its share. A leaving member's surplus is 0, so it is never chosen. */
function replicaThatLacks(replicas: readonly number[], surplus: Int32Array): number {
  let best = nobody;
  for (const i of replicas) if (surplus[i]! < (best === nobody ? 0 : surplus[best]!)) best = i;
  return best;
}

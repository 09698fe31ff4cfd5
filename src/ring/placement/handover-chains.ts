/**
 * Balances ownership without changing which members hold a partition. After a restart, the node that stopped last owns
 * too much, and may share few partitions with the one that stopped first. A direct move would then need memory for a
 * further copy, so ownership is passed along a chain of holders instead, like an augmenting path in bipartite matching.
 */

/**
 * By receiver, the partitions that one member could hand over. Those that it has already given away are removed lazily.
 */
type Offers = Map<number, number[]>;

/**
 * Changes `target`, each partition's planned owner, until no member with a `surplus` has a chain to one with a deficit.
 * `holders`: per partition, the members that may own it.
 */
export function giveAlongChains(
  target: Int32Array,
  holders: readonly (readonly number[])[],
  surplus: Int32Array,
): void {
  const offers = Array.from(surplus, (): Offers => new Map());
  const offer = (partition: number): void => {
    const own = offers[target[partition]!];
    for (const to of holders[partition]!) {
      if (own?.has(to)) own.get(to)!.push(partition);
      else own?.set(to, [partition]);
    }
  };
  for (const partition of target.keys()) offer(partition);
  for (const giver of surplus.keys()) {
    while (surplus[giver]! > 0) {
      const chain = shortestChain(giver, offers, target, surplus);
      if (chain === undefined) break;
      surplus[giver]!--;
      surplus[chain.receiver]!++;
      for (let to = chain.receiver; to !== giver;) {
        const partition = chain.receives.get(to)!;
        const from = target[partition]!;
        target[partition] = to;
        offer(partition);
        to = from;
      }
    }
  }
}

/**
 * A breadth-first search for a member with a deficit. `receives`: the partition through which each member was reached.
 */
function shortestChain(
  giver: number,
  offers: readonly Offers[],
  target: Int32Array,
  surplus: Int32Array,
): { receiver: number; receives: ReadonlyMap<number, number> } | undefined {
  const receives = new Map<number, number>();
  const queue = [giver];
  for (const from of queue) {
    for (const [to, partitions] of offers[from]!) {
      if (to === giver || receives.has(to)) continue;
      while (partitions.length > 0 && target[partitions.at(-1)!] !== from) partitions.pop();
      if (partitions.length === 0) continue;
      receives.set(to, partitions.at(-1)!);
      if (surplus[to]! < 0) return { receiver: to, receives };
      queue.push(to);
    }
  }
  return undefined;
}

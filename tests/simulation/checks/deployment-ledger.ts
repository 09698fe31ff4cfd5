/** Tracks which values each key may have after a deployment. A key may be lost only with the last process that held it. */
import type { Cache } from "../../../src/library/cache.ts";
import { isSameProcess } from "../../../src/ring/membership/incarnation.ts";
import { holdersOf, memberOf, type PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";
import type { App } from "../fleet.ts";

const keyCount = 240;
/** The other keys keep their first value. */
const changedMax = 160;

interface Entry {
  readonly key: string;
  readonly partition: number;
  /** The values that the key may have, apart from being lost. */
  values: (string | undefined)[];
  changedAtMs: number;
  mayBeLost: boolean;
}

export interface Exit {
  readonly app: App;
  /** The ID of the process's volume, if it has one. */
  readonly volume: string | undefined;
  readonly wasKilled: boolean;
  /** A member that isn't being stopped could have taken the entries. */
  readonly hasSuccessor: boolean;
}

export class DeploymentLedger {
  readonly entries: readonly Entry[];
  readonly #nowMs: () => number;
  /** By partition, the running processes that last held it. */
  readonly #holders: App[][] = [];
  /** By partition and volume, when a holder with that volume was told to stop. */
  readonly #disks: Map<string, number>[];
  /** By volume, the partitions that have survived only on disks, that one included. */
  readonly #dependents = new Map<string, number[]>();
  #map: PartitionMap | undefined;
  #changes = 0;

  constructor(partitions: number, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#disks = Array.from({ length: partitions }, () => new Map());
    this.entries = Array.from({ length: keyCount }, (_, i) => {
      const key = `entry:${i}`;
      const partition = partitionOf(slotOf(Buffer.from(key)), partitions);
      return { key, partition, values: ["first"], changedAtMs: 0, mayBeLost: false };
    });
  }

  /** Deletes or overwrites the next key. */
  async change(cache: Cache<string>): Promise<void> {
    if (this.#changes === changedMax) return;
    const entry = this.entries[this.#changes++]!;
    const value = this.#changes % 2 === 0 ? undefined : "second";
    entry.values.push(value);
    entry.changedAtMs = Number.POSITIVE_INFINITY;
    try {
      await (value === undefined ? cache.delete(entry.key) : cache.set(entry.key, value));
      entry.values = [value];
      entry.changedAtMs = this.#nowMs();
    } catch {
      // The change may or may not have been applied.
    }
  }

  mapChanged(map: PartitionMap, running: readonly App[]): void {
    if (map.epoch < (this.#map?.epoch ?? 0)) return;
    this.#map = map;
    for (const [partition, assignment] of map.assignments.entries()) {
      const members = holdersOf(assignment).flatMap((id) => memberOf(map, id) ?? []);
      const holders = running.filter(
        ({ node }) => node && members.some((one) => isSameProcess(one.incarnation, node.ring.incarnation)),
      );
      if (holders.length === 0 || assignment.summary !== undefined) continue;
      this.#holders[partition] = holders;
      // A member deletes its outdated copy, or overwrites it in a sync.
      for (const { node } of running.filter((app) => !holders.includes(app)))
        if (node?.ring.isMember && node.ring.state === "open") this.#disks[partition]!.delete(node.nodeId);
    }
  }

  exited({ app, volume, wasKilled, hasSuccessor }: Exit): void {
    for (const [partition, holders] of this.#holders.entries()) {
      if (!holders.includes(app)) continue;
      holders.splice(holders.indexOf(app), 1);
      if (volume !== undefined) this.#saved(partition, volume);
      if (holders.length > 0 || (volume === undefined && !wasKilled && hasSuccessor)) continue;
      const disks = this.#disks[partition]!;
      const volumes = [...disks.keys()];
      for (const one of volumes) this.#dependents.set(one, [...(this.#dependents.get(one) ?? []), partition]);
      const assignment = this.#map!.assignments[partition]!;
      const isCurrent = volumes.some((one) => holdersOf(assignment).includes(one));
      if (isCurrent && assignment.summary === undefined) continue;
      // A disk lacks the later changes, and only a normal stop can say which they are.
      this.#lose(partition, wasKilled && !isCurrent ? 0 : ([...disks.values()].at(-1) ?? 0));
    }
  }

  /** Call this when a process is told to stop: its disk may leave the assignments before it exits. */
  stopping(app: App, volume: string): void {
    for (const [partition, holders] of this.#holders.entries())
      if (holders.includes(app)) this.#saved(partition, volume);
  }

  /** No instance will mount this volume again. */
  abandon(volume: string): void {
    for (const partition of this.#dependents.get(volume) ?? []) this.#lose(partition, 0);
    for (const [partition, { owner, summary }] of this.#map!.assignments.entries())
      if (owner === volume && summary !== undefined) this.#lose(partition, 0);
  }

  async violations(cache: Cache<string>): Promise<string[]> {
    const found = await Promise.all(this.entries.map(({ key }) => cache.get(key)));
    return this.entries.flatMap(({ key, partition, values, mayBeLost }, i) => {
      if (values.includes(found[i]) || (mayBeLost && found[i] === undefined)) return [];
      return `${key} of partition ${partition} ${found[i] === undefined ? "was lost" : "has an outdated value"}`;
    });
  }

  #saved(partition: number, volume: string): void {
    const disks = this.#disks[partition]!;
    if (!disks.has(volume)) disks.set(volume, this.#nowMs());
  }

  /** Excuses the loss of the partition's keys that were changed at or after `sinceMs`. */
  #lose(partition: number, sinceMs: number): void {
    for (const entry of this.entries)
      entry.mayBeLost ||= entry.partition === partition && entry.changedAtMs >= sinceMs;
  }
}

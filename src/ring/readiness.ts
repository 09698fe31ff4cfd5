/**
 * Tracks whether this node is ready: see `ring/decisions/readiness.ts`. Readiness lasts for the whole incarnation.
 * Otherwise the failure of one node would take all the others out of their load balancer at once.
 */
import { counted } from "../base/counted.ts";
import type { Runtime, Timer } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { Peers } from "../peers/peers.ts";
import type { Log } from "../telemetry/log.ts";
import { countUnready, type Wait } from "./decisions/readiness.ts";
import {
  includes,
  incompletePartitions,
  livingMembers,
  type PartitionMap,
} from "./partition-map/partition-map.ts";
import { failsToLoad } from "./placement/failing-members.ts";

/** The part of the ring that {@link Readiness} uses. */
export interface ReadyRing {
  readonly config: NodeConfig;
  readonly nodeId: string;
  readonly incarnation: string;
  readonly isClient: boolean;
  readonly peers: Peers;
  readonly map: PartitionMap;
  /** How many of this node's partitions wait for `onOwn`. */
  readonly loading: number;
  on(name: "map" | "owned", listener: () => void): unknown;
}

export class Readiness {
  #resolveFirst = (): void => {};
  /** Resolves when this node first becomes ready. Never resolves if it is closed before that. */
  readonly first = new Promise<void>((resolve) => {
    this.#resolveFirst = resolve;
  });
  readonly #ring: ReadyRing;
  readonly #runtime: Runtime;
  readonly #log: Log;
  /** The incarnation that is waiting, and the one that became ready. A node that rejoins must wait again. */
  #waitingAs = "";
  #readyAs = "";
  #sinceMs = 0;
  readonly #ended = new Set<Wait>();
  #timers: Timer[] = [];

  constructor(ring: ReadyRing, runtime: Runtime, log: Log) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#log = log;
    if (ring.isClient) this.#resolveFirst();
    ring.on("map", () => this.#check());
    ring.on("owned", () => this.#check());
    ring.peers.onLink((_, event) => event === "up" && this.#check());
    this.#check();
  }

  /** Why this node isn't ready, or undefined if it is. */
  get notReadyReason(): string | undefined {
    const { incarnation, isClient, loading } = this.#ring;
    if (isClient || this.#readyAs === incarnation) return undefined;
    if (loading > 0) return `This node is waiting for onOwn to load ${counted(loading, "partition")}.`;
    if (this.#failsToLoad) return "This node is waiting for its onOwn to succeed.";
    const problem = this.#ended.has("ready")
      ? `${counted(this.#unready, "partition has", "partitions have")} a single copy: stopping another node could lose entries`
      : `${counted(this.#unready, "partition is", "partitions are")} still moving or under-replicated`;
    return `This node is serving, but ${problem}.`;
  }

  close(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  /** `ended`: the wait that has just ended. */
  #check(ended?: Wait): void {
    const { config, incarnation, map, peers } = this.#ring;
    if (this.#readyAs === incarnation || !includes(map, peers.self)) return;
    if (this.#waitingAs !== incarnation) this.#begin();
    if (ended !== undefined) this.#ended.add(ended);
    // The waits begin again when `onOwn` has recovered, or the node would be ready before it has its share.
    if (this.#failsToLoad) this.#waitingAs = "";
    if (this.#ring.loading > 0 || this.#failsToLoad) return;
    const partitions = incompletePartitions(map).length;
    const unready = this.#unready;
    if (partitions + unready === 0) {
      const tookMs = Math.round(this.#runtime.monotonicMs() - this.#sinceMs);
      this.#log.info(
        { event: "ready", tookMs },
        "this node has its partitions, and no replica sync is pending",
      );
    } else if (ended === "ready") {
      const outcome =
        unready === 0
          ? "ready anyway, because stopping one live node would lose nothing"
          : `not ready while ${counted(unready, "partition has", "partitions have")} a single copy`;
      const message = `${counted(partitions, "partition is", "partitions are")} still moving or under-replicated after ${config.readyTimeoutMs} ms: ${outcome}`;
      this.#log.warn({ event: "ready-incomplete", partitions, timeoutMs: config.readyTimeoutMs }, message);
    }
    if (unready > 0) return;
    this.close();
    this.#readyAs = incarnation;
    this.#resolveFirst();
  }

  /** Taken from the map, because the map that ends this state also plans the node's share. */
  get #failsToLoad(): boolean {
    const { map, nodeId } = this.#ring;
    return map.members.some((member) => member.id === nodeId && failsToLoad(member));
  }

  get #unready(): number {
    const { map, nodeId, peers } = this.#ring;
    const unlinked = livingMembers(map).filter((member) => member.id !== nodeId && !peers.isUp(member));
    return countUnready(map, this.#ended, new Set(unlinked.map(({ id }) => id)));
  }

  #begin(): void {
    const { config, incarnation } = this.#ring;
    this.close();
    this.#waitingAs = incarnation;
    this.#sinceMs = this.#runtime.monotonicMs();
    this.#ended.clear();
    this.#timers = [
      this.#runtime.after(2 * config.leaseMs, () => this.#check("detection")),
      this.#runtime.after(config.recoveryWaitMs, () => this.#check("recovery")),
      this.#runtime.after(config.readyTimeoutMs, () => this.#check("ready")),
    ];
  }
}

/** Injects a schedule's faults into the simulated cluster. */
import type { Cluster, ClusterNode } from "../cluster.ts";
import type { Health } from "./health.ts";
import { Outages } from "./outages.ts";
import { type Fault, formatFault } from "./schedule.ts";

const nodesMaxUsual = 6;
/** A longer fault counts as a node failure, because a lease renewal or three pings may be missed. */
const harmlessMsMax = 800;
/** Once a wiped store has been available for this long, every connected member has noticed the data loss. */
const noticedMs = 2_000;

export interface FaultsOptions {
  /** The maximum cluster size. Default: 6. */
  readonly nodesMax?: number | undefined;
  readonly cluster: Cluster;
  readonly health: Health;
  /** Skips faults that would fail more nodes than the cluster is guaranteed to survive. */
  readonly careful: boolean;
  violation(kind: string, what: string): void;
}

export class Faults {
  readonly #options: FaultsOptions;
  readonly #cluster: Cluster;
  readonly #health: Health;
  readonly #outages: Outages;
  /** For each active fault, the function that ends it. */
  readonly #ends = new Set<() => void>();
  readonly #cuts = new Map<string, number>();
  readonly #pauses = new Map<ClusterNode["process"], number>();
  readonly #throttled = new Set<ClusterNode>();
  readonly #nodesMax: number;
  #serial = 0;
  #done = 0;

  constructor(options: FaultsOptions) {
    this.#options = options;
    this.#cluster = options.cluster;
    this.#nodesMax = options.nodesMax ?? nodesMaxUsual;
    this.#health = options.health;
    this.#outages = new Outages({
      ...options,
      until: (forMs, end) => this.#until(forMs, end),
      unnoticedMs: () => this.#unnoticedMs,
    });
  }

  /** The number of faults injected so far. */
  get done(): number {
    return this.#done;
  }

  run(fault: Fault): void {
    const skipped = this.#inject(fault);
    const { sim } = this.#cluster;
    if (skipped === undefined) this.#done++;
    sim.trace(
      "fault",
      `${formatFault(fault).trim()}${skipped === undefined ? "" : ` (skipped: ${skipped})`}`,
    );
  }

  /** Starts a new node unconditionally. */
  startOne(): void {
    this.#cluster.start(`n${++this.#serial}`);
  }

  join(count: number): string | undefined {
    let started = 0;
    if (this.#unnoticedMs > 0) return "the member records may not have been restored yet";
    while (started < count && this.#cluster.nodes.length < this.#nodesMax) {
      this.startOne();
      started++;
    }
    return started > 0 ? undefined : "the node limit is reached";
  }

  /** Ends all active faults. */
  heal(): void {
    for (const end of [...this.#ends]) end();
  }

  /** Injects the fault, or returns the reason for skipping it. */
  #inject(fault: Fault): string | undefined {
    const { disks, network, store } = this.#cluster;
    const { forMs } = fault;
    const isBare = this.#options.careful && disks === undefined;
    switch (fault.kind) {
      case "join":
        return this.join(fault.size);
      case "leave":
        return this.#leave(fault);
      case "kill":
        return this.#withNode(fault, (node) => this.#outages.one(node, "kill", false, forMs));
      case "restart":
        return this.#withNode(fault, (node) => this.#outages.one(node, "kill", true, forMs));
      case "stop":
        return this.#withNode(fault, (node) => this.#outages.one(node, "stop", true, forMs));
      case "power":
        return this.#withNode(fault, (node) => this.#outages.one(node, "power", true, forMs));
      case "disk-fail":
        return this.#withNode(fault, (node) => this.#outages.disk(node, fault));
      case "restart-all":
        return this.#outages.all("kill", fault);
      case "stop-all":
        return this.#outages.all("stop", fault);
      case "power-all":
        return this.#outages.all("power", fault);
      case "pause":
        return this.#one(fault, true, (node) => this.#pause(node));
      case "pause-pair":
        return this.#pair(fault, (a, b) =>
          this.#disturb([[a.id, b.id]], fault, true, () => {
            const ends = [this.#pause(a), this.#pause(b)];
            return () => {
              for (const end of ends) end();
            };
          }),
        );
      case "throttle":
        return this.#withNode(fault, (node) => this.#throttle(node, fault));
      case "throttle-pair":
        return this.#pair(fault, (a, b) => this.#throttle(a, fault) ?? this.#throttle(b, fault));
      case "cut-store":
        if (isBare && this.#cluster.replicaCount === 0 && forMs > harmlessMsMax) {
          return "writes accepted before the cut is detected would be lost";
        }
        return this.#one(fault, false, (node) => this.#cluster.cutFromStore(node.id));
      case "blackout":
        return this.#cutOff(fault, "both", true);
      case "isolate":
        return this.#cutOff(fault, "both");
      case "deaf":
        return this.#cutOff(fault, "in");
      case "mute":
        return this.#cutOff(fault, "out");
      case "cut-pair":
        return this.#pairCut(fault, "both");
      case "cut-one-way":
        return this.#pairCut(fault, "out");
      case "split":
        return this.#split(fault);
      case "reject":
        return this.#misaddress(fault, "reject");
      case "reject-all":
        return this.#misaddress(fault, "reject", true);
      case "misroute":
        return this.#misaddress(fault, "misroute");
      case "join-misrouted":
        return this.#joinMisrouted(fault);
      case "slow-link":
        return this.#pair(fault, (a, b) => this.#slow(a, [b], fault));
      case "slow-node":
        return this.#withNode(fault, (node) => this.#slow(node, this.#others(node), fault));
      case "break-link":
        return this.#pair(fault, (a, b) => {
          network.reset(a.id, b.id);
          return undefined;
        });
      case "break-node":
        return this.#withNode(fault, (node) => {
          for (const other of this.#others(node)) network.reset(node.id, other.id);
          return undefined;
        });
      case "rewatch":
        return this.#withNode(fault, (node) => {
          this.#until(forMs, this.#cluster.cutFromStore(node.id));
          return undefined;
        });
      case "store-gap":
        this.#health.outageBegins();
        store.leaderGap(forMs);
        return undefined;
      case "store-stop":
        this.#health.outageBegins();
        store.stop();
        this.#until(forMs, () => store.start());
        return undefined;
      case "store-wipe":
        if (this.#options.careful && !this.#health.mayWipe()) return "too many concurrent failures";
        if (this.#cluster.nodes.some(({ state }) => state === "starting")) return "a node is starting";
        this.#health.wiped();
        store.wipe();
        return undefined;
      case "map-corrupt":
        // As after a wipe, only the nodes still have the partition map.
        if (this.#options.careful && !this.#health.mayWipe()) return "too many concurrent failures";
        if (this.#cluster.nodes.some(({ state }) => state === "starting")) return "a node is starting";
        this.#health.wiped();
        store.corrupt(`${this.#cluster.clusterName}-ring`, "table");
        return undefined;
    }
  }

  #leave(fault: Fault): string | undefined {
    const { up } = this.#cluster;
    if (up.length <= 1) return "the last node";
    const node = up[fault.node % up.length]!;
    if (this.#options.careful && !this.#health.remains([node.id])) return "no healthy member would remain";
    if (this.#options.careful && this.#health.wouldTear(node.id))
      return "either of the two remaining nodes might fence itself";
    // A node that is cut off also wouldn't know of nodes waiting to reach it, and would leave as if it were
    // the last.
    if (this.#options.careful && this.#health.isTorn)
      return "the cluster is split, and this node may hold the only current data";
    this.#cluster.leave(node).catch((error: unknown) => {
      this.#options.violation("leave", `${node.id} failed to leave: ${String(error)}`);
    });
    return undefined;
  }

  get #unnoticedMs(): number {
    return noticedMs - (this.#health.answeredSinceWipeMs ?? noticedMs);
  }

  /** A fault of one node, which counts as a failure if it lasts long enough. */
  #one(fault: Fault, silent: boolean, begin: (node: ClusterNode) => () => void): string | undefined {
    return this.#withNode(fault, (node) => this.#disturb([[node.id]], fault, silent, () => begin(node)));
  }

  /** Cuts a node off from all others. If only two are left, either one may be the survivor. */
  #cutOff(fault: Fault, way: Way, storeToo = false): string | undefined {
    return this.#withNode(fault, (node) => {
      const others = this.#others(node).map(({ id }) => id);
      const well = others.filter((id) => this.#health.isHealthy(id));
      const sides = well.length <= 1 || this.#health.members <= 2 ? [[node.id], others] : [[node.id]];
      return this.#disturb(sides, fault, true, () => {
        const end = this.#cut(node.id, this.#hostsBut(node.id), way);
        const reconnect = storeToo ? this.#cluster.cutFromStore(node.id) : undefined;
        return () => {
          end();
          reconnect?.();
        };
      });
    });
  }

  /**
   * The node keeps running, but connections to its address suggest that it has exited. With `storeToo`, its
   * presence can't be checked through the store either.
   */
  #misaddress(fault: Fault, how: "reject" | "misroute", storeToo = false): string | undefined {
    return this.#withNode(fault, (node) => {
      const others = this.#others(node).map(({ id }) => id);
      const sides = others.length <= 1 || this.#health.members <= 2 ? [[node.id], others] : [[node.id]];
      return this.#disturb(sides, fault, true, () => {
        const reconnect = storeToo ? this.#cluster.cutFromStore(node.id) : undefined;
        const end = this.#hide(node.id, how);
        return () => {
          end();
          reconnect?.();
        };
      });
    });
  }

  /** Starts a node whose address doesn't work for the others. They must continue as if it didn't exist. */
  #joinMisrouted({ forMs }: Fault): string | undefined {
    const end = this.#hide(`n${this.#serial + 1}`, "misroute");
    const skipped = this.join(1);
    if (skipped !== undefined) end();
    else this.#until(forMs, end);
    return skipped;
  }

  #hide(host: string, how: "reject" | "misroute"): () => void {
    const { network } = this.#cluster;
    const key = `${how} ${host}`;
    const count = (change: number): number => {
      const now = (this.#cuts.get(key) ?? 0) + change;
      this.#cuts.set(key, now);
      return now;
    };
    if (count(1) === 1) {
      if (how === "reject") network.reject(host);
      else network.misroute(host);
    }
    return () => {
      if (count(-1) > 0) return;
      if (how === "reject") network.accept(host);
      else network.restoreRoute(host);
    };
  }

  #pairCut(fault: Fault, way: Way): string | undefined {
    const cut = (a: string, b: string) => (): (() => void) => {
      const end = this.#cut(a, [b], way);
      return () => {
        const misplaced = this.#health.misplaced(a, b);
        if (misplaced !== "") this.#options.violation("replicas", misplaced);
        end();
      };
    };
    return this.#pair(fault, (a, b) => this.#disturb([[a.id], [b.id]], fault, true, cut(a.id, b.id)));
  }

  #split(fault: Fault): string | undefined {
    const { nodes } = this.#cluster;
    const one = nodes.filter((_, i) => ((fault.other >> i) & 1) === 1);
    const rest = nodes.filter((node) => !one.includes(node));
    if (one.length === 0 || rest.length === 0) return "no node on the other side";
    const sides = [one, rest].map((side) => side.map((node) => node.id));
    return this.#disturb(sides, fault, true, () => {
      const ends = one.map(({ id }) => this.#cut(id, sides[1]!, "both"));
      return () => {
        for (const end of ends) end();
      };
    });
  }

  /** Any one of `sides` may be the side that fails. */
  #disturb(
    sides: readonly (readonly string[])[],
    { forMs }: Fault,
    silent: boolean,
    begin: () => () => void,
  ): string | undefined {
    const health = this.#health;
    const ids = sides.flat();
    const isTear = sides.length > 1 && (health.members <= 2 || health.healthyCount <= 2);
    const harmless = forMs <= harmlessMsMax && health.isHarmless(ids);
    const weight = Math.min(...sides.map((side) => side.length));
    const isBridged = sides.length === 2 && health.mayBridge(ids);
    const isTotal = !harmless && !sides.every((side) => health.mayFail(side, { silent, weight }));
    // With disks no data is lost, even on nodes that are wrongly declared dead.
    if (isTotal && this.#options.careful && this.#cluster.disks === undefined)
      return "too many concurrent failures";
    const failure = { silent, weight, isTear, isBridged, isTotal };
    const recover = harmless ? health.touch(ids) : health.fail(ids, failure);
    const end = begin();
    this.#until(forMs, () => {
      end();
      recover();
    });
    return undefined;
  }

  #pause(node: ClusterNode): () => void {
    const { process } = node;
    this.#pauses.set(process, (this.#pauses.get(process) ?? 0) + 1);
    process.pause();
    return () => {
      const left = this.#pauses.get(process)! - 1;
      this.#pauses.set(process, left);
      if (left === 0) process.resume();
    };
  }

  /** Like `SimNode.throttle`, but may overlap a pause. */
  #throttle(node: ClusterNode, { forMs, size, other }: Fault): string | undefined {
    if (this.#throttled.has(node)) return "it is already throttled";
    const { sim } = this.#cluster;
    let resume: (() => void) | undefined;
    const toggle = (): void => {
      resume = resume === undefined ? this.#pause(node) : void resume();
      timer = sim.schedule(resume === undefined ? size : 100 - size, toggle);
    };
    let timer = sim.schedule((other + 37 * this.#throttled.size) % 100, toggle);
    this.#throttled.add(node);
    this.#until(forMs, () => {
      this.#throttled.delete(node);
      timer.cancel();
      resume?.();
    });
    return undefined;
  }

  #cut(host: string, others: readonly string[], way: Way): () => void {
    const paths: [string, string][] = [];
    for (const other of others) {
      if (way !== "in") paths.push([host, other]);
      if (way !== "out") paths.push([other, host]);
    }
    const { network } = this.#cluster;
    const count = ([from, to]: [string, string], change: number): number => {
      const now = (this.#cuts.get(`${from}>${to}`) ?? 0) + change;
      this.#cuts.set(`${from}>${to}`, now);
      return now;
    };
    for (const path of paths) if (count(path, 1) === 1) network.cutOneWay(...path);
    return () => {
      for (const path of paths) if (count(path, -1) === 0) network.heal(...path);
    };
  }

  #slow(node: ClusterNode, others: readonly ClusterNode[], { forMs, size }: Fault): undefined {
    const { network } = this.#cluster;
    const profile = { delayMs: size, jitterMs: size, bytesPerMs: Math.max(200, 20 * size) };
    for (const { id } of others) network.setLink(node.id, id, profile);
    this.#until(forMs, () => {
      for (const { id } of others) network.setLink(node.id, id, undefined);
    });
  }

  #others(node: ClusterNode): ClusterNode[] {
    return this.#cluster.nodes.filter((other) => other !== node);
  }

  /** All other hosts, including those that may join while the fault lasts. */
  #hostsBut(id: string): string[] {
    const all = Array.from({ length: this.#serial + this.#nodesMax }, (_, i) => `n${i + 1}`);
    return all.filter((host) => host !== id);
  }

  #withNode({ node }: Fault, then: (node: ClusterNode) => string | undefined): string | undefined {
    const { nodes } = this.#cluster;
    return nodes.length === 0 ? "no node" : then(nodes[node % nodes.length]!);
  }

  #pair(fault: Fault, then: (a: ClusterNode, b: ClusterNode) => string | undefined): string | undefined {
    return this.#withNode(fault, (node) => {
      const others = this.#others(node);
      return others.length === 0 ? "no other node" : then(node, others[fault.other % others.length]!);
    });
  }

  /** Calls `end` after `forMs`, or earlier when all faults are healed. */
  #until(forMs: number, end: () => void): void {
    const once = (): void => {
      if (this.#ends.delete(once)) end();
    };
    this.#ends.add(once);
    this.#cluster.sim.schedule(forMs, once);
  }
}

type Way = "both" | "in" | "out";

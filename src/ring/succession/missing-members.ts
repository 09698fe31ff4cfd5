/** Probes the dead members that partitions are waiting for. */
import { counted } from "../../base/counted.ts";
import { type Absence, allowsRestart, classifyProbe, type ProbeFinding } from "../decisions/partitions.ts";
import { presenceNameOf } from "../health/crash-detector.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import { hasDisk } from "../partition-map/disks.ts";
import { aboutOf, livingMembers, type Member } from "../partition-map/partition-map.ts";
import { isWhollyUnavailable, unavailableIn } from "../partition-map/unavailable.ts";
import type { Context } from "./context.ts";

const probeTimeoutMs = 2_000;
const namesMax = 5;

export class MissingMembers {
  /** The members that the latest probes found missing, by incarnation. */
  current: ReadonlyMap<string, Absence> = new Map();
  readonly #context: Context;
  #probedAtMs = 0;
  #isProbing = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Whether a ring without a cache will keep waiting. The first probes of a member that has exited may be inconclusive. */
  get needOperator(): boolean {
    const { leaseMs } = this.#context.config;
    return [...this.current.values()].some(
      ({ missingMs, sign }) => sign !== "exited" && missingMs >= leaseMs,
    );
  }

  /** Says which partitions wait for dead members, and how to end the wait; empty if none does. */
  get warning(): string {
    const { clusterFlags, config, mapStore, membership } = this.#context;
    const living = livingMembers(mapStore.map);
    // Without a member, nothing declares the others dead, so the map still looks healthy.
    if (
      config.role === "client" &&
      living.length > 0 &&
      living.every((one) => membership.hasLeaseExpired(one))
    )
      return "No member is renewing its lease. If all members have stopped, start new ones";
    const { partitions, holders } = unavailableIn(mapStore.map);
    if (partitions.length === 0) return "";
    const ids = holders.map(({ id }) => id).sort();
    const more = ids.length > namesMax ? ` and ${ids.length - namesMax} more` : "";
    const command = `\`ringcache recover --accept-loss ${clusterFlags}\``;
    const remedy =
      mapStore.map.members.every(allowsRestart) && !holders.some(hasDisk)
        ? `Such partitions restart empty after two minutes without a sign of those nodes, or now with ${command}`
        : `If those nodes are permanently lost, run ${command}`;
    return `${counted(partitions.length, "partition is", "partitions are")} unavailable, waiting for ${ids.slice(0, namesMax).join(", ")}${more}. ${remedy}`;
  }

  /** Runs one round of probes, unless one is running. Returns whether it found a member missing. */
  async probe(isCoordinator: boolean): Promise<boolean> {
    if (this.#isProbing) return false;
    const { config, mapStore, membership, runtime } = this.#context;
    // Without a surviving holder, every new member needs the evidence to decide on its readiness.
    const isTotalOutage = isWhollyUnavailable(mapStore.map) && config.role === "member";
    const holders = isTotalOutage || isCoordinator ? unavailableIn(mapStore.map).holders : [];
    const members = holders.filter((holder) => !hasDisk(holder));
    if (members.length + this.current.size === 0) return false;
    this.#isProbing = true;
    if (this.current.size === 0) this.#probedAtMs = runtime.monotonicMs();
    const signs = await Promise.all(members.map((member) => this.#probeMember(member)));
    this.#isProbing = false;
    const elapsedMs = runtime.monotonicMs() - this.#probedAtMs;
    this.#probedAtMs += elapsedMs;
    // Time counts only while this node runs and reaches the store.
    const isSteady = membership.leaseHolds && elapsedMs <= 2 * probeTimeoutMs + config.leaseMs;
    const next = new Map<string, Absence>();
    for (const [i, { incarnation }] of members.entries()) {
      const [sign, beforeMs = 0] = [signs[i]!, this.current.get(incarnation)?.missingMs];
      if (sign !== "running") next.set(incarnation, { sign, missingMs: isSteady ? beforeMs + elapsedMs : 0 });
    }
    this.current = next;
    return next.size > 0;
  }

  async #probeMember(member: Member): Promise<ProbeFinding> {
    const { config, coordination, crashDetector, membership, peers } = this.#context;
    const [presence, address] = await Promise.all([
      coordination.seek(presenceNameOf(config.platform, member), probeTimeoutMs),
      peers.identify(member, probeTimeoutMs),
    ]);
    const { self } = membership;
    const isLocal = member.host === self.host && (aboutOf(member).system ?? "") === aboutOf(self).system;
    // A restarted process may listen on the same port. Another incarnation of the same process proves nothing.
    const hasItsPort = ({ host, incarnation, port }: Member): boolean =>
      host === member.host && port === member.port && !isSameProcess(incarnation, member.incarnation);
    const isTaken = isLocal && address === "replaced" && membership.living().some(hasItsPort);
    return classifyProbe(presence, isTaken ? "refused" : address, crashDetector.linksOf(member), isLocal);
  }
}

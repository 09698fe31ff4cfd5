/**
 * Ends a start early if a loopback address separates this node from a member on another machine. Other connectivity
 * problems may pass, so they are retried until the start times out.
 */

import { RingcacheError } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import { isExposed } from "../../net/addresses.ts";
import { provisionalMarkOf } from "../decisions/claimants.ts";
import { presenceNameOf } from "../health/crash-detector.ts";
import { livingMembers, type Member } from "../partition-map/partition-map.ts";
import type { Candidacy } from "./candidacy.ts";
import type { Context } from "./context.ts";

const pollMs = 300;
const probeTimeoutMs = 1_000;
/**
 * The signs of life needed from a member that is missing at loopback. A member that has just stopped also refuses
 * connections, and its last signs of life may arrive late.
 */
const confirmations = 3;

export class LoopbackCheck {
  readonly #context: Context;
  readonly #candidacy: Candidacy;
  /** The members that weren't found at a loopback address, by incarnation, with their signs of life since then. */
  readonly #suspects = new Map<string, { seenAtMs: number | undefined; signs: number }>();

  constructor(context: Context, candidacy: Candidacy) {
    this.#context = context;
    this.#candidacy = candidacy;
  }

  /** Settles as `admission` does, or throws JOIN_REFUSED sooner. */
  async during(admission: Promise<void>): Promise<void> {
    // A store without a server is confined to one machine.
    if (this.#context.coordination.route === undefined) return admission;
    if (this.#context.config.role === "client") return admission.then(() => this.#checkAsClient());
    let isOver = false;
    const poll = async (): Promise<void> => {
      while (!isOver) {
        const { membership } = this.#context;
        if (this.#candidacy.refusal === "") this.#suspects.clear();
        else {
          const members = livingMembers(this.#context.mapStore.map);
          await Promise.all(
            members.map((member) =>
              this.#check(member, isExposed(member.host) ? membership.self.host : member.host),
            ),
          );
        }
        await sleep(this.#context.runtime, pollMs);
      }
    };
    try {
      await Promise.race([admission, poll()]);
    } finally {
      isOver = true;
    }
  }

  /** Checks a client, which gets no admission check. One member is enough, as members on loopback share a machine. */
  async #checkAsClient(): Promise<void> {
    const [member] = livingMembers(this.#context.mapStore.map);
    if (member === undefined) return;
    while (await this.#check(member, member.host)) await sleep(this.#context.runtime, pollMs);
  }

  /**
   * Looks for `member` at `host`, if that is loopback. Returns whether it is missing there, but shows a sign of life.
   */
  async #check(member: Member, host: string): Promise<boolean> {
    if (isExposed(host)) return false;
    const { config, peers, coordination } = this.#context;
    const { incarnation } = member;
    const address = { ...member, host };
    const answer = peers.isConnected(address) ? "alive" : await peers.probe(address, probeTimeoutMs);
    if (answer !== "refused" && answer !== "replaced") {
      this.#suspects.delete(incarnation);
      return false;
    }
    const presence = await coordination.seek(presenceNameOf(config.platform, member), probeTimeoutMs);
    // Behind a transaction pooler there is no presence, so a renewal counts too.
    const seenAtMs = this.#context.membership
      .reports()
      .find((report) => report.incarnation === incarnation)?.seenAtMs;
    const known = this.#suspects.get(incarnation) ?? { seenAtMs, signs: 0 };
    const isRunning = presence === "present" || (seenAtMs !== undefined && seenAtMs !== known.seenAtMs);
    const signs = known.signs + Number(isRunning);
    this.#suspects.set(incarnation, { seenAtMs, signs });
    if (signs >= confirmations && this.#decideToAbort()) throw this.#refusalError(member);
    return isRunning;
  }

  /**
   * Returns whether the start should fail. First records that members are running, for the next attempt to join. The
   * node stays registered if their cluster is provisional, because they may yield to it.
   */
  #decideToAbort(): boolean {
    if (this.#context.config.role === "client") return true;
    if (this.#candidacy.refusal !== "")
      this.#candidacy.becomeOutsider(livingMembers(this.#context.mapStore.map));
    return this.#candidacy.isOutsider && !provisionalMarkOf(this.#context.mapStore.map);
  }

  #refusalError(member: Member): RingcacheError {
    const { self } = this.#context.membership;
    const ids = [member, self].filter(({ host }) => !isExposed(host)).map(({ id }) => id);
    const message =
      `${this.#candidacy.refusal} ${self.id} and ${member.id} run on different machines or containers, so a loopback address can't connect them. ` +
      `Set --advertise (advertiseHost in the library) to a network address on ${ids.join(" and ")}, ` +
      `and on every node that reaches ${this.#context.coordination.name} on localhost.`;
    return new RingcacheError("JOIN_REFUSED", message.trim());
  }
}
